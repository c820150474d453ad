//! Two signs of a service that hangs: calls in flight that are already slow, and cancelled calls
//! that took much longer than successful ones.

use std::time::Duration;

use crate::time::nanos;

use super::config::{BreakerConfig, Cancelled};

/// The number of a period. It wraps after 2^32 periods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Period(u32);

/// The calls in flight of one shard.
///
/// A call may end on another shard than it began on, so a count may be negative. Only the sums over
/// all shards are meaningful.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    period: Period,
    /// In nanoseconds since the circuit's origin.
    period_ends: u64,
    current_period: i64,
    previous_period: i64,
    slow: i64,
}

impl InFlight {
    pub(super) fn begin(&mut self) -> Period {
        self.current_period = self.current_period.saturating_add(1);
        self.period
    }

    /// Removes a call that began in `period`.
    pub(super) fn end(&mut self, period: Period) {
        let count = match self.period.0.wrapping_sub(period.0) {
            0 => &mut self.current_period,
            1 => &mut self.previous_period,
            _ => &mut self.slow,
        };
        *count = count.saturating_sub(1);
    }

    pub(super) const fn is_period_over(&self, now: u64) -> bool {
        now >= self.period_ends
    }

    /// Begins a period of this length.
    pub(super) fn next_period(&mut self, now: u64, length: Duration) {
        self.period_ends = now.saturating_add(nanos(length));
        self.slow = self.slow.saturating_add(self.previous_period);
        self.previous_period = std::mem::take(&mut self.current_period);
        self.period.0 = self.period.0.wrapping_add(1);
    }

    pub(super) fn slow(&self) -> i64 {
        self.slow
    }

    /// Resets the counts, because the calls belong to an earlier epoch.
    pub(super) fn clear(&mut self) {
        *self = Self {
            period: self.period,
            period_ends: self.period_ends,
            ..Self::default()
        };
    }
}

/// Younger calls are never overdue, because a fast service may pause briefly.
const OVERDUE_MIN: Duration = Duration::from_millis(100);
/// A call that is dropped at this age or later is taken for a long poll. A caller that expects a
/// quick response leaves sooner.
const LONG_POLL: Duration = Duration::from_secs(8);
/// Above this number of calls the sums are halved, so that recent calls dominate the mean.
const SAMPLES_MAX: u64 = 1000;

/// The way in which a caller ended its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cancellation {
    /// The call was dropped before its response.
    Dropped,
    /// The caller's deadline passed before the response.
    Deadline,
    /// The call had its response, but was not settled.
    Responded,
}

impl Cancellation {
    /// Returns true if a call that ended at this age had all the time that its stack allows. A
    /// tenth may be missing, because the deadline starts before the attempt.
    pub(super) fn is_timeout(self, age: Duration, total: Duration) -> bool {
        let tenth = total.checked_div(10).unwrap_or_default();
        self != Self::Responded && age >= total.saturating_sub(tenth)
    }

    /// Returns true if a call that was cancelled at this age counts as a failure.
    pub(super) fn is_failure(
        self,
        config: &BreakerConfig,
        age: Duration,
        mean: MeanDuration,
    ) -> bool {
        match (config.cancelled, self) {
            (Cancelled::Failure, _) => true,
            (Cancelled::FailureAfter(least), _) => least != Duration::MAX && age >= least,
            (Cancelled::Ignore, Self::Responded) => false,
            (Cancelled::Ignore, Self::Dropped) if age >= LONG_POLL => false,
            (Cancelled::Ignore, _) => mean.is_overdue(config.overdue_factor, age),
        }
    }
}

/// The mean duration of recent successful calls.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MeanDuration {
    successes: u64,
    /// Their total duration in nanoseconds.
    took: u64,
}

impl MeanDuration {
    /// Adds successful calls and their total duration in nanoseconds.
    pub(super) fn record(&mut self, successes: u64, took: u64) {
        self.successes = self.successes.saturating_add(successes);
        self.took = self.took.saturating_add(took);
        while self.successes > SAMPLES_MAX {
            self.successes /= 2;
            self.took /= 2;
        }
    }

    /// Returns `None` before the first success.
    pub(super) fn get(self) -> Option<Duration> {
        self.took
            .checked_div(self.successes)
            .map(Duration::from_nanos)
    }

    /// Returns true if `age` is at least `factor` times the mean. Before the first success, only
    /// the minimum age applies, because the service may hang from the start.
    fn is_overdue(self, factor: u32, age: Duration) -> bool {
        let limit = self.get().unwrap_or_default().saturating_mul(factor);
        factor != 0 && age >= limit.max(OVERDUE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_is_slow_from_second_period_until_it_ends() {
        let mut calls = InFlight::default();
        let (first, second) = (calls.begin(), calls.begin());
        calls.next_period(0, Duration::ZERO);
        assert_eq!(calls.slow(), 0);
        calls.end(second);
        calls.next_period(0, Duration::ZERO);
        assert_eq!(calls.slow(), 1);
        calls.next_period(0, Duration::ZERO);
        assert_eq!(calls.slow(), 1);
        calls.end(first);
        assert_eq!(calls.slow(), 0);
    }

    #[test]
    fn shards_balance_when_a_call_changes_thread() {
        let (mut here, mut there) = (InFlight::default(), InFlight::default());
        let call = here.begin();
        for _ in 0..3 {
            here.next_period(0, Duration::ZERO);
            there.next_period(0, Duration::ZERO);
        }
        assert_eq!(here.slow() + there.slow(), 1);
        there.end(call);
        assert_eq!(here.slow() + there.slow(), 0);
    }

    const MS: u64 = 1_000_000;

    fn after(calls: u64, millis: u64) -> MeanDuration {
        let mut mean_duration = MeanDuration::default();
        mean_duration.record(calls, calls * millis * MS);
        mean_duration
    }

    #[test]
    fn call_is_overdue_after_factor_times_the_mean() {
        let is_overdue = |mean_duration: MeanDuration, millis| {
            mean_duration.is_overdue(5, Duration::from_millis(millis))
        };
        assert!(!is_overdue(after(0, 0), 99) && is_overdue(after(0, 0), 100));
        assert!(!is_overdue(after(1, 200), 999) && is_overdue(after(1, 200), 1000));
        assert!(!is_overdue(after(1, 0), 99) && is_overdue(after(1, 0), 100));
        assert!(!after(1, 200).is_overdue(0, Duration::MAX));
    }

    #[test]
    fn mean_follows_recent_calls() {
        let mut mean_duration = after(1000, 10);
        mean_duration.record(10_000, 10_000 * 100 * MS);
        assert!(mean_duration.successes <= SAMPLES_MAX);
        let mean = mean_duration.took / mean_duration.successes / MS;
        assert!((90..=100).contains(&mean), "{mean}");
    }
}
