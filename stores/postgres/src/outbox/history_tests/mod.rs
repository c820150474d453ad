//! Laws for the decisions of one or several relays, in random histories on the paused clock.
//!
//! `MAINSTAY_SEED` sets the first seed, and `MAINSTAY_ROUNDS` the number of histories.

mod history;
mod run;

use std::env::var;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use mainstay::Rng;
use mainstay_store_tests::rounds;
use tokio::runtime::Builder;

use crate::outbox::policy::Decision;
use history::{History, Kind, MINUTE, Manner, Outage, SECOND};
use run::Attempt;

/// The default settings, as the docs state them.
const CONCURRENCY: u32 = 32;
const MAX_DELAY: Duration = Duration::from_secs(300);
const LONGEST_WAIT: Duration = Duration::from_hours(1);
const LONGEST_DELIVERY: Duration = Duration::from_secs(15);

/// O1.
#[test]
fn nothing_is_set_aside_and_each_good_message_arrives_o1() {
    check_histories(|record| {
        let is_set_aside = |it: &&Attempt| matches!(it.decision, Decision::SetAside { .. });
        let set_aside = record.attempts.iter().find(is_set_aside);
        assert!(set_aside.is_none(), "{set_aside:?}");
        for message in record.messages(|kind| kind != Kind::Bad) {
            let attempts = record.attempts_of(message);
            assert!(attempts.last().unwrap().is_delivery(), "{attempts:#?}");
        }
    });
}

/// H1. A relay cannot distinguish a bad message from an outage until it has delivered another one.
/// So it may make two attempts early: one after that delivery, and one after a failure that was
/// running at the end of an outage.
#[test]
fn bad_message_keeps_a_growing_backoff_h1() {
    check_histories(|record| {
        for message in record.messages(|kind| kind == Kind::Bad) {
            let attempts = record.attempts_of(message);
            let is_early = |index: &usize| {
                let (failed, next) = (attempts[*index], attempts[index + 1]);
                next.began.saturating_sub(failed.ended) < shortest_backoff(*index)
            };
            let early: Vec<_> = (0..attempts.len() - 1).filter(is_early).collect();
            let most = 2 * record.history.relays;
            assert!(early.len() <= most, "early after {early:?}: {attempts:#?}");
        }
    });
}

/// H1. A single relay tries each message again right after its first delivery. Without a new
/// message, that delivery is a scheduled retry.
///
/// The backoff runs to its end in two cases: another relay has set it, or a delivery in the outage
/// has already looked like the recovery. That backoff is above `max_delay` only if the message has
/// also failed in an earlier outage.
#[test]
fn backlog_drains_soon_after_a_whole_outage_h1() {
    check_histories(|record| {
        let Some(outage) = record.history.outages.last().filter(|it| !it.is_partial) else {
            return;
        };
        let recovery = outage.period.end;
        let mut deliveries = record.attempts.iter().filter(|it| it.is_delivery());
        let first_delivery = deliveries.find(|delivery| delivery.began >= recovery);
        for (message, retry) in record.retries_after(outage) {
            let mut latest = recovery + MAX_DELAY;
            if record.has_failed_in_earlier_outage(message) {
                latest = recovery + LONGEST_WAIT;
            }
            if record.history.relays == 1 && !record.has_failed_beside_delivery(message) {
                latest = latest.min(first_delivery.unwrap().ended);
            }
            record.assert_due(retry, recovery..latest);
        }
    });
}

/// O2 and O3.
#[test]
fn backlog_drains_within_a_wait_after_a_partial_outage_o2() {
    check_histories(|record| {
        for outage in record.history.outages.iter().filter(|it| it.is_partial) {
            let recovery = outage.period.end;
            for (_, retry) in record.retries_after(outage) {
                let wait = match outage.manner {
                    Manner::AtOnce => MAX_DELAY,
                    _ => LONGEST_WAIT,
                };
                record.assert_due(retry, recovery..recovery + wait);
            }
        }
    });
}

/// O3. While their backoff is still short, the hanging messages are all due before a new one.
#[test]
fn hanging_messages_do_not_starve_the_good_ones_o3() {
    for (count, relays) in [(300, 1), (800, 1), (1500, 2)] {
        let history = History::with_hanging_messages(count, relays);
        let record = Record::of_history(0, history, &Rng::seeded(0));
        let one_round = LONGEST_DELIVERY * (count / CONCURRENCY + 2);
        for message in record.messages(|kind| kind == Kind::Healthy) {
            let staged = record.history.messages[message].0;
            let wait = record.attempts_of(message)[0].began.saturating_sub(staged);
            let longest = if staged < 240 * MINUTE {
                one_round
            } else {
                SECOND
            };
            assert!(wait <= longest, "{count} hang: {wait:?} at {staged:?}");
        }
    }
}

/// Returns the shortest wait after the attempt with this index, counted from 0.
fn shortest_backoff(index: usize) -> Duration {
    (SECOND * (1 << index.min(16))).min(MAX_DELAY) / 2
}

/// Checks a law in each history. The histories run only once for all laws.
fn check_histories(law: impl Fn(&Record)) {
    static RECORDS: LazyLock<Vec<Record>> = LazyLock::new(|| {
        let first = var("MAINSTAY_SEED").map_or(0, |seed| seed.parse().unwrap());
        (first..).take(rounds(50)).map(Record::of_seed).collect()
    });
    for record in &*RECORDS {
        let _seed = Seed(record.seed);
        law(record);
    }
}

/// Prints the seed if a history panics.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with MAINSTAY_SEED={}", self.0);
        }
    }
}

/// A history, and the attempts of its relays in the order of their results.
struct Record {
    seed: u64,
    history: History,
    attempts: Vec<Attempt>,
}

impl Attempt {
    fn is_delivery(&self) -> bool {
        self.decision == Decision::Delivered
    }
}

impl Record {
    fn of_seed(seed: u64) -> Self {
        let rng = Rng::seeded(seed);
        Self::of_history(seed, History::generate(&rng), &rng)
    }

    fn of_history(seed: u64, history: History, rng: &Rng) -> Self {
        let _seed = Seed(seed);
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let attempts = runtime.block_on(run::run(&history, rng));
        Self {
            seed,
            history,
            attempts,
        }
    }

    fn kind(&self, message: usize) -> Kind {
        self.history.messages[message].1
    }

    fn messages(&self, is_wanted: impl Fn(Kind) -> bool) -> Vec<usize> {
        let all = 0..self.history.messages.len();
        all.filter(|it| is_wanted(self.kind(*it))).collect()
    }

    fn attempts_of(&self, message: usize) -> Vec<Attempt> {
        let attempts = self.attempts.iter().filter(|it| it.message == message);
        attempts.copied().collect()
    }

    /// Returns the good messages whose last attempt before the end of `outage` failed in it, each
    /// with its next attempt.
    fn retries_after(&self, outage: &Outage) -> Vec<(usize, Attempt)> {
        let retry = |message| {
            let attempts = self.attempts_of(message);
            let sent = |attempt: &Attempt| attempt.began + run::ROUND_TRIP;
            let pair = attempts.windows(2).find(|pair| {
                outage.affects(message, sent(&pair[0])) && sent(&pair[1]) >= outage.period.end
            });
            pair.map(|pair| (message, pair[1]))
        };
        let good = self.messages(|kind| kind != Kind::Bad);
        good.into_iter().filter_map(retry).collect()
    }

    fn has_failed_in_earlier_outage(&self, message: usize) -> bool {
        let attempts = self.attempts_of(message);
        let mut earlier = self.history.outages.iter().rev().skip(1);
        earlier.any(|outage| attempts.iter().any(|it| outage.affects(message, it.began)))
    }

    /// Returns true if a message failed in an outage, although a delivery had succeeded since its
    /// first attempt.
    fn has_failed_beside_delivery(&self, message: usize) -> bool {
        let attempts = self.attempts_of(message);
        let mut deliveries = self.attempts.iter().filter(|it| it.is_delivery());
        let Some(delivery) = deliveries.find(|it| it.began >= attempts[0].began) else {
            return false;
        };
        let is_in_outage = |attempt: &Attempt| {
            let mut outages = self.history.outages.iter();
            outages.any(|outage| outage.affects(message, attempt.began + run::ROUND_TRIP))
        };
        attempts
            .iter()
            .any(|it| it.began >= delivery.ended && is_in_outage(it))
    }

    /// Checks that `retry` was due by the end of `period`. It may also wait for its own running
    /// failure, and for the other attempts since the start of `period`.
    fn assert_due(&self, retry: Attempt, period: Range<Duration>) {
        let earlier = |it: &&Attempt| (period.start..retry.began).contains(&it.began);
        let attempts = self.attempts.iter().filter(earlier);
        let busy: Duration = attempts.map(|it| it.ended.saturating_sub(it.began)).sum();
        let latest = period.end + busy / CONCURRENCY + 2 * LONGEST_DELIVERY;
        let attempts = self.attempts_of(retry.message);
        assert!(retry.began <= latest, "due at {latest:?}: {attempts:#?}");
    }
}
