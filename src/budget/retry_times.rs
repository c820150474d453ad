//! Detects a growing queue at the service from the durations of successful retries.
//!
//! A queue delays every request. Chance, a backoff's jitter and a mix of routes delay only some. So
//! the fastest recent retry is compared with the usual one.

use std::time::Duration;

/// The least number of retries in a batch. With exponential durations, all 16 exceed the mean in
/// one of nine million batches.
const BATCH_MIN: u16 = 16;
/// A batch ends no earlier than this many slots after its first retry, so that it spans a whole
/// slot. A brief stall then delays only a part of it.
const BATCH_SLOTS: u16 = 2;
/// A queue has formed once it adds as much time as a usual retry takes.
const QUEUE_FACTOR: f32 = 2.0;

/// The current batch of retries, and the usual time. Times are in seconds, and their type is small,
/// because each key of a `PerKeyLayer` has a budget.
#[derive(Debug, Default)]
pub(super) struct RetryTimes {
    /// The slots that have begun since the batch's first retry.
    slots: u16,
    count: u16,
    mean: f32,
    fastest: f32,
    /// The lowest mean of a batch, or zero before the first one.
    usual: f32,
}

impl RetryTimes {
    /// Records that the window has moved on by `slots`.
    pub(super) fn advance(&mut self, slots: u64) {
        self.slots = self
            .slots
            .saturating_add(slots.try_into().unwrap_or(u16::MAX));
    }

    /// Records a retry that has succeeded. `took` includes its backoff. Returns true if it
    /// completes a batch that shows a queue.
    pub(super) fn record(&mut self, took: Duration) -> bool {
        let took = took.as_secs_f32();
        if self.count == 0 {
            self.slots = 0;
            self.fastest = took;
        }
        self.count = self.count.saturating_add(1);
        self.mean += (took - self.mean) / f32::from(self.count);
        self.fastest = self.fastest.min(took);
        if self.count < BATCH_MIN || self.slots < BATCH_SLOTS {
            return false;
        }
        self.count = 0;
        if self.usual == 0.0 || self.mean < self.usual {
            self.usual = self.mean;
        }
        self.fastest > QUEUE_FACTOR * self.usual
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records retries of these durations in milliseconds, `per_slot` in each slot. Returns true if
    /// they show a queue.
    fn shows_queue(millis: impl IntoIterator<Item = u64>, per_slot: u64) -> bool {
        let mut times = RetryTimes::default();
        let mut retries = millis.into_iter().zip(0_u64..);
        retries.any(|(took, number)| {
            times.advance(number.is_multiple_of(per_slot).into());
            times.record(Duration::from_millis(took))
        })
    }

    #[test]
    fn queue_shows_above_twice_the_usual_time() {
        for (later, expected) in [(50, false), (199, false), (201, true)] {
            let millis = [[100; 16], [later; 16]].concat();
            assert_eq!(shows_queue(millis, 1), expected, "{later}");
        }
    }

    #[test]
    fn one_fast_retry_in_a_batch_refutes_a_queue() {
        let millis = [vec![100; 17], vec![9000; 15]].concat();
        assert!(!shows_queue(millis, 1));
    }

    #[test]
    fn stall_shorter_than_a_slot_shows_no_queue() {
        let millis = [vec![100; 2500], vec![9000; 900], vec![100; 2000]].concat();
        assert!(!shows_queue(millis, 1000));
    }
}
