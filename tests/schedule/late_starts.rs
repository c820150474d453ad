//! A job that skips a late start. Its closure keeps state between the runs of a term.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use mainstay::coordination::{Term, TokioClock};
use mainstay::idempotency::MemoryStore;
use test_support::SECOND;
use tokio::time::timeout;
use tower::BoxError;

use crate::election::lone_election;
use crate::process::{Calendar, fail, nightly, succeed};
use crate::{HOUR, MINUTE};

struct App {
    calendar: Calendar,
    /// Each run before this time fails.
    recovery: Duration,
    runs: Mutex<Vec<Duration>>,
}

async fn build_report(app: Arc<App>, _start: SystemTime) -> Result<(), BoxError> {
    let now = app.calendar.elapsed();
    app.runs.lock().unwrap().push(now);
    if now < app.recovery {
        return fail(0).await;
    }
    succeed(0).await
}

/// Leads from `begin` to `end`, with a job at 02:00. Returns the times of its runs.
async fn lead(
    calendar: Calendar,
    store: &MemoryStore,
    [begin, recovery, end]: [Duration; 3],
) -> Vec<Duration> {
    calendar.until(begin).await;
    let report = calendar.job(nightly(), store);
    let app = Arc::new(App {
        calendar,
        recovery,
        runs: Mutex::default(),
    });
    let job = |term: Term| {
        let app = Arc::clone(&app);
        let mut last_start = None;
        report.clone().run(term, move |start, _token| {
            let is_retry = last_start.replace(start) == Some(start);
            let is_late = calendar
                .now()
                .duration_since(start)
                .is_ok_and(|late| late > HOUR);
            let app = Arc::clone(&app);
            async move {
                if is_late && !is_retry {
                    return Ok(());
                }
                build_report(app, start).await
            }
        })
    };
    let election = lone_election(TokioClock::new());
    let leading = timeout(end.saturating_sub(begin), election.lead(job));
    leading.await.unwrap_err();
    election.shutdown(SECOND).await;
    app.runs.lock().unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn only_a_late_start_is_skipped() {
    for (late, expected) in [(59 * MINUTE, 2), (61 * MINUTE, 1)] {
        let times = [2 * HOUR + late, Duration::ZERO, 27 * HOUR];
        let runs = lead(Calendar::new(), &MemoryStore::default(), times).await;
        assert_eq!(runs.len(), expected, "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_retries_go_on_until_a_run_completes() {
    let times = [2 * HOUR, 9 * HOUR, 12 * HOUR];
    let runs = lead(Calendar::new(), &MemoryStore::default(), times).await;
    assert_eq!(runs.iter().filter(|run| **run >= 9 * HOUR).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn new_leader_skips_a_late_period_whose_runs_failed() {
    let (calendar, store) = (Calendar::new(), MemoryStore::default());
    let failed = lead(calendar, &store, [2 * HOUR, 5 * HOUR, 4 * HOUR]).await;
    assert!(failed.len() > 1);
    let runs = lead(calendar, &store, [5 * HOUR, 5 * HOUR, 6 * HOUR]).await;
    assert!(runs.is_empty(), "{runs:?}");
}
