//! Two signs of a service that hangs: calls in flight that are already slow, and cancelled calls
//! that took much longer than successful ones.

use std::time::Duration;

use crate::failure_history::has_hung;
use crate::time::{Instant, nanos};

use super::config::{BreakerConfig, Cancelled};

/// The number of a period, which lasts at least `slow_duration`. A call in flight is slow from the
/// second period after the one in which it began. The number wraps after 2^32 periods.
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

/// A call that is dropped at this age or later is assumed to be a long poll. A caller that expects
/// a quick response leaves sooner.
const LONG_POLL_MIN_AGE: Duration = Duration::from_secs(8);
/// An attempt that has used its stack's deadline except for a tenth counts as timed out. That tenth
/// may have passed before the attempt started.
const DEADLINE_SLACK_DIVISOR: u32 = 10;

/// Calls that end within this time were probably cancelled by one caller. Dropping a call takes
/// microseconds, and the timers of one deadline may fire in two ticks of 1 ms.
const CANCEL_GROUP_INTERVAL: Duration = Duration::from_millis(2);

/// From a failure streak of this length, every cancelled call counts. One impatient user no longer
/// explains the streak.
const STREAK_TO_COUNT_ALL_CANCELS: u32 = 3;

/// Counts calls that are cancelled together as one failure, such as the calls of a web page that
/// its user leaves.
#[derive(Debug, Default)]
pub(super) struct CancelGroups {
    last_counted: Option<Instant>,
}

impl CancelGroups {
    /// Returns true if a cancelled call counts as a separate failure, and not as part of a group.
    /// `streak` is the number of failures since the last success.
    pub(super) fn counts_separately(
        &mut self,
        config: &BreakerConfig,
        streak: u32,
        age: Duration,
        now: Instant,
    ) -> bool {
        // Calls are not grouped if the user has set `cancelled`. Nor are they if they are as old as
        // a long poll, because no web page waits that long.
        if config.cancelled != Cancelled::Ignore || age >= LONG_POLL_MIN_AGE {
            return true;
        }
        let is_apart = |last| now.saturating_duration_since(last) >= CANCEL_GROUP_INTERVAL;
        let counts = self.last_counted.is_none_or(is_apart);
        if counts {
            self.last_counted = Some(now);
        }
        counts || streak >= STREAK_TO_COUNT_ALL_CANCELS
    }
}

/// The way in which a caller ended its call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cancellation {
    /// The call was dropped before its response.
    Dropped,
    /// The caller's deadline passed before the response.
    Deadline,
    /// The call had its response, but its result was not recorded.
    Responded,
}

impl Cancellation {
    /// Returns true if a call that ended at this age has used up its stack's `total` deadline.
    pub(super) fn is_timeout(self, age: Duration, total: Duration) -> bool {
        let missing = total
            .checked_div(DEADLINE_SLACK_DIVISOR)
            .unwrap_or_default();
        self != Self::Responded && age >= total.saturating_sub(missing)
    }

    /// Returns true if a call that was cancelled at this age counts as a failure.
    pub(super) fn is_failure(
        self,
        config: &BreakerConfig,
        age: Duration,
        usual: Option<Duration>,
    ) -> bool {
        match (config.cancelled, self) {
            (Cancelled::Failure, _) => true,
            (Cancelled::FailureAfter(least), _) => least != Duration::MAX && age >= least,
            (Cancelled::Ignore, Self::Responded) => false,
            (Cancelled::Ignore, Self::Dropped) if age >= LONG_POLL_MIN_AGE => false,
            (Cancelled::Ignore, _) => {
                *config.overdue_factor != 0 && has_hung(age, usual, *config.overdue_factor)
            }
        }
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
    fn slow_count_sums_to_zero_if_call_ends_on_other_shard() {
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
}
