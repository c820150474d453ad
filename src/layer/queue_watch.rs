//! Warns if a queue stands still because its calls are not polled.
//!
//! A slow service also stops a queue, so a long wait proves nothing. Instead, each waiting call
//! reports once in each round. A call that misses its reports is not being polled.
//!
//! Only a report can start the next round. So a pause of the whole process counts as one round.

use std::mem::DropGuard;
use std::pin::pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use tokio::time::timeout;

use crate::sync::Lock;
use crate::telemetry::{Labels, warning};
use crate::time::{self, Instant};

/// The shortest round. It is far above the delays of a busy executor.
const ROUND: Duration = Duration::from_mins(1);

/// The age of a report, in rounds, at which its call counts as not polled. A polled call can reach
/// two, if it reports just before a round ends.
const STALE_AGE: usize = 3;

/// Watches the queue of a bulkhead or a quota in batch mode, where calls wait without a limit.
#[derive(Debug)]
pub(crate) struct QueueWatch {
    labels: Labels,
    rounds: Lock<Rounds>,
    warned: Once,
}

impl QueueWatch {
    pub(crate) fn new(labels: &Labels) -> Arc<Self> {
        Arc::new(Self {
            labels: labels.clone(),
            rounds: Lock::default(),
            warned: Once::new(),
        })
    }

    /// Runs the wait of one call, which returns `Ok` if the call is admitted.
    pub(crate) async fn wait<T, E>(
        self: Arc<Self>,
        admission: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut admission = pin!(admission);
        loop {
            self.check();
            // The call counts in the round in which it was last polled.
            let round = self.rounds.lock().add();
            let _counted = DropGuard::new(round, |round| self.rounds.lock().remove(round));
            if let Ok(result) = timeout(ROUND, &mut admission).await {
                return result.inspect(|_| self.rounds.lock().since_admission = 0);
            }
        }
    }

    /// Warns once if the queue stands still. Also call it for a call that cannot join the queue.
    pub(crate) fn check(&self) {
        let now = time::now();
        let unpolled = self.rounds.lock().blocking_calls(now);
        if unpolled == 0 {
            return;
        }
        self.warned.call_once(|| {
            warning(
                &self.labels,
                "calls in batch mode have waited for minutes behind calls that are not polled",
                format_args!(
                    "queued calls that are not polled: {unpolled}; a stream such as \
                     `buffer_unordered` does not poll its calls while the body of its loop waits; \
                     make each further call inside the stream, or spawn each call"
                ),
            );
        });
    }
}

#[derive(Debug, Default)]
struct Rounds {
    current: usize,
    ends: Option<Instant>,
    /// The number of rounds that have begun since a waiting call was admitted.
    since_admission: usize,
    /// The number of reports of each age. The last element includes all older reports.
    reports: [usize; STALE_AGE + 1],
}

impl Rounds {
    /// Starts a round if it is due. Returns the number of calls that are not polled, or zero if the
    /// queue still moves.
    fn blocking_calls(&mut self, now: Instant) -> usize {
        if self.ends.is_none_or(|ends| now >= ends) {
            let [new, recent, old, stale] = self.reports;
            self.reports = [0, new, recent, old.saturating_add(stale)];
            self.current = self.current.saturating_add(1);
            self.since_admission = self.since_admission.saturating_add(1);
            self.ends = time::after(now, ROUND);
        }
        if self.since_admission < STALE_AGE {
            return 0;
        }
        self.reports[STALE_AGE]
    }

    /// Adds a report, and returns its round.
    const fn add(&mut self) -> usize {
        self.reports[0] = self.reports[0].saturating_add(1);
        self.current
    }

    fn remove(&mut self, round: usize) {
        let age = self.current.saturating_sub(round).min(STALE_AGE);
        if let Some(count) = self.reports.get_mut(age) {
            *count = count.saturating_sub(1);
        }
    }
}
