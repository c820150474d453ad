//! Decides when a call ends, and why.
//!
//! # Invariants
//! - I1: a call ends at its limit or its deadline, whichever is earlier. Neither is ever extended.
//! - I2: if both end at the same instant, the deadline is the reason, because the caller has given
//!   up.
//! - I3: a limit or deadline beyond the range of the clock never ends a call.

use std::time::Duration;

use crate::context::Deadline;
use crate::error::{Executed, Kind};
use crate::time::{self, Instant};

/// The limit and the deadline of one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) limit: Duration,
    pub(super) deadline: Deadline,
}

impl Bounds {
    /// Never ends a call.
    pub(super) const NONE: Self = Self {
        limit: Duration::MAX,
        deadline: Deadline::NEVER,
    };

    #[inline]
    pub(super) fn new(limit: Duration, deadline: Option<Deadline>) -> Self {
        Self {
            limit,
            deadline: deadline.unwrap_or(Deadline::NEVER),
        }
    }

    /// Returns the effective limit of a call that became pending at `now`.
    #[inline]
    pub(super) fn start(self, now: Instant) -> EffectiveLimit {
        let left = self.deadline.remaining(now);
        if left <= self.limit && self.deadline != Deadline::NEVER {
            EffectiveLimit {
                after: left,
                kind: Kind::DeadlineExceeded,
            }
        } else {
            EffectiveLimit {
                after: self.limit,
                kind: Kind::Timeout,
            }
        }
    }
}

/// The earlier of a call's limit and its deadline.
#[derive(Clone, Copy, Debug)]
pub(super) struct EffectiveLimit {
    /// The time that the call may take, from its first pending poll.
    after: Duration,
    /// The kind of rejection that the call gets when this time is up.
    kind: Kind,
}

/// Why a pending call was ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expired {
    pub(super) kind: Kind,
    pub(super) executed: Executed,
    pub(super) limit: Duration,
    pub(super) elapsed: Duration,
    /// Replaces the default message of the kind.
    pub(super) message: Option<&'static &'static str>,
}

impl EffectiveLimit {
    /// Returns when a call that became pending at `started` ends; `None` means no limit.
    #[inline]
    pub(super) fn ends(self, started: Instant) -> Option<Instant> {
        time::after(started, self.after)
    }

    /// Returns the details for the rejection of a call that was due at `ends` and is ended at
    /// `now`.
    #[must_use]
    pub(super) fn expire(self, ends: Instant, now: Instant) -> Expired {
        let late = now.saturating_duration_since(ends);
        Expired {
            kind: self.kind,
            executed: Executed::Unknown,
            limit: self.after,
            elapsed: self.after.saturating_add(late),
            message: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn deadline_in(now: Instant, wait: Duration) -> Option<Deadline> {
        time::after(now, wait).map(Deadline::at)
    }

    /// Returns the effective limit of a call that became pending at `now`, and when it ends.
    fn start(
        limit: Duration,
        deadline: Option<Deadline>,
        now: Instant,
    ) -> (EffectiveLimit, Option<Instant>) {
        let effective = Bounds::new(limit, deadline).start(now);
        (effective, effective.ends(now))
    }

    #[test]
    fn earlier_of_limit_and_deadline_ends_call_i1() {
        let now = time::now();
        let (by_limit, ends) = start(SECOND, deadline_in(now, 2 * SECOND), now);
        assert_eq!(ends, time::after(now, SECOND));
        assert_eq!(
            by_limit.expire(now + SECOND, now + SECOND).kind,
            Kind::Timeout
        );

        let (by_deadline, ends) = start(2 * SECOND, deadline_in(now, SECOND), now);
        assert_eq!(ends, time::after(now, SECOND));
        let expired = by_deadline.expire(now + SECOND, now + SECOND);
        assert_eq!(expired.kind, Kind::DeadlineExceeded);
        assert_eq!((expired.limit, expired.elapsed), (SECOND, SECOND));
    }

    #[test]
    fn deadline_wins_a_tie_i2() {
        let now = time::now();
        let (both, _) = start(SECOND, deadline_in(now, SECOND), now);
        let expired = both.expire(now + SECOND, now + SECOND);
        assert_eq!(expired.kind, Kind::DeadlineExceeded);
    }

    #[test]
    fn elapsed_time_includes_the_delay_of_a_late_timer() {
        let now = time::now();
        let (effective, ends) = start(SECOND, None, now);
        let expired = effective.expire(ends.unwrap(), now + 3 * SECOND);
        assert_eq!((expired.limit, expired.elapsed), (SECOND, 3 * SECOND));
    }

    #[test]
    fn limit_of_max_duration_never_expires_i3() {
        let now = time::now();
        for deadline in [None, Some(Deadline::NEVER)] {
            let (effective, ends) = start(Duration::MAX, deadline, now);
            assert_eq!(ends, None);
            assert_eq!(effective.expire(now, now).kind, Kind::Timeout);
        }
        let (by_deadline, ends) = start(Duration::MAX, deadline_in(now, SECOND), now);
        assert_eq!(ends, time::after(now, SECOND));
        assert_eq!(by_deadline.expire(now, now).kind, Kind::DeadlineExceeded);
    }

    #[test]
    fn zero_limit_or_passed_deadline_ends_at_once() {
        let now = time::now();
        assert_eq!(start(Duration::ZERO, None, now).1, Some(now));
        let (passed, ends) = start(SECOND, Some(Deadline::at(now)), now + SECOND);
        assert_eq!(ends, Some(now + SECOND), "when the deadline was checked");
        assert_eq!(
            passed.expire(now + SECOND, now + SECOND).elapsed,
            Duration::ZERO
        );
    }
}
