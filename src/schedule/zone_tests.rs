//! A job whose zone gets other rules, as with a new image. Another zone stands for each version of
//! the rules, because a process reads its zone data only once.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use tower::BoxError;

use crate::idempotency::MemoryStore;

use super::config::Times;
use super::{CurrentRun, PeriodicJob, Schedule};

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const WEST: &str = "Etc/GMT+8";
const EAST: &str = "Etc/GMT+7";

/// The processes of one job, which follow each other.
struct History {
    expression: &'static str,
    window: Duration,
    store: MemoryStore,
    /// The local time of each run that succeeded, in seconds.
    runs: Vec<u64>,
}

impl History {
    fn new(expression: &'static str, window: Duration) -> Self {
        Self {
            expression,
            window,
            store: MemoryStore::default(),
            runs: Vec::new(),
        }
    }

    /// Runs a process whose clock stands still at `time` after the start of 2027, until it is idle.
    async fn visit(&mut self, rules: &str, time: Duration, fails: bool) {
        let schedule = Schedule::cron(self.expression, rules);
        let job = PeriodicJob::catching_up("report", schedule, self.store.clone(), self.window);
        let mut job = job.unwrap().clock(move || UNIX_EPOCH + 20_819 * DAY + time);
        Arc::get_mut(&mut job.records).unwrap().times = Times::Cron {
            expression: self.expression.into(),
            zone: "America/Vancouver".into(),
        };
        let offset = TimeZone::get(rules).unwrap().to_offset(Timestamp::MAX);
        let offset = offset.duration_since(Offset::UTC).unsigned_abs();
        let run = |due: SystemTime| {
            if !fails {
                let local = due.duration_since(UNIX_EPOCH + offset).unwrap();
                self.runs.push(local.as_secs());
            }
            std::future::ready(if fails {
                Err(BoxError::from("down"))
            } else {
                Ok(())
            })
        };
        let current_run = CurrentRun::default();
        let work = job.work(&current_run, || false, run);
        tokio::time::timeout(Duration::from_secs(1), work)
            .await
            .unwrap_err();
    }
}

/// Returns the runs of a job that has the `first` rules until `update`, and then the `later` ones
/// for a day each.
async fn runs(expression: &'static str, first: &str, update: Duration, later: &[&str]) -> Vec<u64> {
    let mut history = History::new(expression, 7 * DAY);
    history.visit(first, 11 * HOUR / 2, false).await;
    history.visit(first, update, false).await;
    for (days, rules) in (0..).zip(later) {
        history.visit(rules, update + days * DAY, false).await;
        history.visit(rules, update + (days + 1) * DAY, false).await;
    }
    // No expression is due around this time, with either rules.
    let last = later.last().unwrap_or(&first);
    history.visit(last, 8 * DAY + 11 * HOUR / 2, false).await;
    history.runs
}

/// Returns times on a Monday: before, between and after the old and the new times of the runs.
fn updates() -> impl Iterator<Item = Duration> {
    (8..14).map(|hour| 3 * DAY + hour * HOUR + HOUR / 4)
}

#[tokio::test(start_paused = true)]
async fn shift_of_an_hour_repeats_and_skips_nothing() {
    for expression in ["0 2 * * *", "0 2 * * MON", "0,30 2,5 * * *"] {
        for (old, new) in [(WEST, EAST), (EAST, WEST)] {
            let expected = runs(expression, old, DAY, &[]).await;
            assert_ne!(expected, [0; 0]);
            for update in updates() {
                // The second case is a rollback, and a second update.
                for later in [&[new][..], &[new, old, new]] {
                    let runs = runs(expression, old, update, later).await;
                    assert_eq!(runs, expected, "{expression}: {later:?} at {update:?}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn close_hours_repeat_or_skip_at_most_one_run() {
    for expression in ["0 2,4 * * *", "0 2-4 * * *"] {
        for (old, new) in [(WEST, EAST), (EAST, WEST)] {
            let expected = runs(expression, old, DAY, &[]).await;
            for update in updates() {
                let runs = runs(expression, old, update, &[new]).await;
                let count = |time| runs.iter().filter(|run| *run == time).count();
                let wrong: usize = expected.iter().map(|time| count(time).abs_diff(1)).sum();
                assert!(wrong <= 1, "{expression}: {new} at {update:?}: {wrong}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn moved_period_that_has_failed_runs_once() {
    for window in [Duration::ZERO, 7 * DAY] {
        for (old, new) in [(WEST, EAST), (EAST, WEST)] {
            let mut history = History::new("0 2 * * *", window);
            history.visit(old, 12 * HOUR, false).await;
            history.visit(old, DAY + 12 * HOUR, true).await;
            for rules in [new, old, new] {
                history.visit(rules, DAY + 13 * HOUR, false).await;
                assert_eq!(history.runs.len(), 1, "{rules}, {window:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn other_shift_repeats_days_but_loses_none() {
    let (nightly, update) = ("0 2 * * *", 3 * DAY + 13 * HOUR);
    let expected = runs(nightly, WEST, update, &[]).await;
    let mut runs = runs(nightly, WEST, update, &["Pacific/Marquesas", WEST]).await;
    assert!(runs.len() > expected.len());
    // A key for the day has this effect.
    runs.sort_unstable();
    runs.dedup();
    assert_eq!(runs, expected);
}
