//! Laws for a relay's decisions, in random histories on the paused clock.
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
use history::{History, Kind, MINUTE, SECOND};
use run::Attempt;

/// The default settings, as the docs state them.
const ATTEMPTS: usize = 20;
const CONCURRENCY: u32 = 32;
const MAX_DELAY: Duration = Duration::from_secs(300);
const LONGEST_DELIVERY: Duration = Duration::from_secs(15);

/// A documented case in which a law is weaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exception {
    /// A message failed in an outage, although a delivery had succeeded since its first failure.
    /// The relay takes that success for the end of the outage. So the further attempts count, and
    /// the real end does not shorten their backoff.
    SuccessInOutage,
    /// A message was the only one that failed in an outage, and it failed again afterwards. It
    /// looks like a bad message, so its attempts count and its backoff keeps growing.
    FailedAlone,
}

/// H2 and H3. The law has two exceptions, because the relay cannot distinguish a bad message from
/// an outage until it has delivered another message:
/// - That delivery lets the backoff start again, if other messages have failed too.
/// - Two attempts may be early: one after that delivery, and one after a failure that was running
///   at the end of an outage.
#[test]
fn bad_message_keeps_a_growing_backoff_h2() {
    check_histories(|record| {
        for message in record.messages(|kind| kind == Kind::Bad) {
            let attempts = record.attempts_of(message);
            let restart = record.restart(message);
            let is_early = |index: &usize| {
                let since_restart = restart.and_then(|restart| index.checked_sub(restart));
                let (failed, next) = (attempts[*index], attempts[index + 1]);
                let wait = next.began.saturating_sub(failed.ended);
                wait < shortest_backoff(since_restart.unwrap_or(*index))
            };
            let early: Vec<_> = (0..attempts.len() - 1).filter(is_early).collect();
            assert!(early.len() <= 2, "early after {early:?}: {attempts:#?}");
        }
    });
}

/// O1. The docs give about 45 minutes. The jitter can take a third of that, and each of the two
/// early attempts saves up to 150 s more.
#[test]
fn message_is_not_set_aside_much_too_soon_o1() {
    check_histories(|record| {
        for message in record.set_aside() {
            let attempts = record.attempts_of(message);
            let last = attempts.last().unwrap();
            let took = last.ended.saturating_sub(attempts[0].began);
            assert!(attempts.len() >= ATTEMPTS, "{attempts:#?}");
            assert!(took >= 24 * MINUTE, "after {took:?}: {attempts:#?}");
        }
    });
}

/// H1 and H3. A flaky message fails once more after the outage, which shows if the outage has used
/// up its attempts.
#[test]
fn outage_alone_sets_nothing_aside_h1() {
    check_histories(|record| {
        for message in record.set_aside() {
            let is_excused =
                record.kind(message) == Kind::Bad || record.exception(message).is_some();
            assert!(is_excused, "{:#?}", record.attempts_of(message));
        }
    });
}

/// H2. The time counts from the first delivery after the outage. If no new message is staged, that
/// delivery is a scheduled retry.
#[test]
fn backlog_drains_soon_after_an_outage_h2() {
    check_histories(|record| {
        let Some(outage) = record.history.outages.last() else {
            return;
        };
        let recovery = outage.period.end;
        let mut backlog = record.messages(|kind| kind != Kind::Bad);
        backlog.retain(|message| {
            let attempts = record.attempts_of(*message);
            attempts[0].began < recovery && attempts.last().unwrap().began >= recovery
        });
        let mut deliveries = record.attempts.iter().filter(|it| it.is_delivery());
        let first_delivery = deliveries.find(|delivery| delivery.began >= recovery);
        for message in backlog {
            let attempts = record.attempts_of(message);
            let last = attempts.last().unwrap();
            let work = record.longest_drain(recovery..last.began);
            // Without an early end, a flaky message can wait for two whole backoffs.
            let mut latest = recovery + 2 * MAX_DELAY + work;
            if record.exception(message).is_none() {
                latest = latest.min(first_delivery.unwrap().ended + work);
            }
            let is_settled = !matches!(last.decision, Decision::Failed { .. });
            assert!(is_settled, "{attempts:#?}");
            assert!(last.began <= latest, "due at {latest:?}: {attempts:#?}");
        }
    });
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

/// A history, and the attempts of its relay in the order of their results.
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
        let _seed = Seed(seed);
        let rng = Rng::seeded(seed);
        let history = History::generate(&rng);
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let attempts = runtime.block_on(run::run(&history, &rng));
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

    fn set_aside(&self) -> impl Iterator<Item = usize> {
        let is_set_aside = |it: &&Attempt| matches!(it.decision, Decision::SetAside { .. });
        let attempts = self.attempts.iter().filter(is_set_aside);
        attempts.map(|attempt| attempt.message)
    }

    fn attempts_of(&self, message: usize) -> Vec<Attempt> {
        let attempts = self.attempts.iter().filter(|it| it.message == message);
        attempts.copied().collect()
    }

    /// Splits the attempts at the first delivery that began no earlier than the message's first
    /// attempt.
    fn split_at_delivery(&self, message: usize) -> (&[Attempt], &[Attempt]) {
        let first = self.attempts_of(message)[0].began;
        let mut attempts = self.attempts.iter();
        let delivery = attempts.position(|it| it.is_delivery() && it.began >= first);
        self.attempts
            .split_at(delivery.unwrap_or(self.attempts.len()))
    }

    /// Returns the number of the message's attempts after which its backoff may start again.
    fn restart(&self, message: usize) -> Option<usize> {
        let (before, _) = self.split_at_delivery(message);
        let count = before.iter().filter(|it| it.message == message).count();
        (!self.has_failed_alone(message)).then_some(count)
    }

    /// Returns true if no other message failed between a delivery and this message's next attempt,
    /// in the time before [`split_at_delivery`](Self::split_at_delivery).
    fn has_failed_alone(&self, message: usize) -> bool {
        let (before, _) = self.split_at_delivery(message);
        let mut others_fail = false;
        let mut is_alone = true;
        for attempt in before {
            if attempt.message == message {
                is_alone &= !others_fail;
            } else {
                others_fail = !attempt.is_delivery();
            }
        }
        is_alone
    }

    fn exception(&self, message: usize) -> Option<Exception> {
        let (_, after) = self.split_at_delivery(message);
        let is_in_outage = |attempt: &Attempt| {
            let mut outages = self.history.outages.iter();
            let sent = attempt.began + run::ROUND_TRIP;
            outages.any(|outage| outage.period.contains(&sent))
        };
        let delivery = after.first()?;
        let mut own = after.iter().filter(|it| it.message == message);
        if own.any(|it| it.began >= delivery.ended && is_in_outage(it)) {
            return Some(Exception::SuccessInOutage);
        }
        let is_flaky = self.kind(message) == Kind::Flaky;
        (is_flaky && self.has_failed_alone(message)).then_some(Exception::FailedAlone)
    }

    /// Returns a limit for the time that the relay needs for the attempts which begin in `period`.
    /// It adds a running failure, the failure of a flaky message, and their short backoffs.
    fn longest_drain(&self, period: Range<Duration>) -> Duration {
        let attempts = self.attempts.iter().filter(|it| period.contains(&it.began));
        let busy: Duration = attempts.map(|it| it.ended.saturating_sub(it.began)).sum();
        busy / CONCURRENCY + 2 * LONGEST_DELIVERY + 10 * SECOND
    }
}
