//! Computes the time that the next service receives.
//!
//! # Invariants
//! - I1: the next service receives at most `max`, at most the time that the caller wrote, and at
//!   most the remaining time minus the margin.
//! - I2: a call is not made if that time is zero or less than the minimum.
//! - I3: the call ends one margin after the time that was given, and never after the deadline.
//! - I4: nothing overflows. A time beyond the range of the clock means no deadline, and is not
//!   sent.

use std::time::Duration;

use crate::context::Deadline;
use crate::error::Kind;
use crate::time::{self, Instant};

use super::DeadlineClientConfig;

/// The time limits of a call that will be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) struct CallPlan {
    /// The time that the next service receives; [`Duration::MAX`] is no limit.
    pub(super) given: Duration,
    pub(super) deadline: Deadline,
    /// The rejection if the deadline passes: `Timeout` if `max` was the shortest time, otherwise
    /// `DeadlineExceeded`.
    pub(super) kind: Kind,
}

impl DeadlineClientConfig {
    /// Returns true if a call without a deadline is limited by `max` or by the time that its caller
    /// requested.
    pub(super) fn has_time_limit(&self, requested: Option<Duration>) -> bool {
        time::limit(self.max).min(requested.unwrap_or(Duration::MAX)) < Duration::MAX
    }

    /// Plans a call that starts at `now`; `None` if it has too little time.
    pub(super) fn plan(
        &self,
        now: Instant,
        existing: Deadline,
        requested: Option<Duration>,
    ) -> Option<CallPlan> {
        let left = match existing.instant() {
            Some(_) => existing.remaining(now).saturating_sub(self.margin),
            None => Duration::MAX,
        };
        let max = time::limit(self.max);
        let callers = left.min(requested.unwrap_or(Duration::MAX));
        let given = callers.min(max);
        if given.is_zero() || given < self.min {
            return None;
        }
        // `left` is not used here. `existing` may apply only to the response headers, and a
        // deadline computed from `left` would apply to the body too.
        let own = max.min(requested.unwrap_or(Duration::MAX));
        let own = time::after(now, own.saturating_add(self.margin));
        Some(CallPlan {
            given,
            deadline: own.map_or(existing, |own| Deadline::at(own).sooner(existing)),
            kind: if max < callers {
                Kind::Timeout
            } else {
                Kind::DeadlineExceeded
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const NANO: Duration = Duration::from_nanos(1);
    const NONE: Duration = Duration::MAX;

    /// Returns the next shorter duration.
    fn one_nano_less(time: Duration) -> Duration {
        time.saturating_sub(NANO)
    }

    fn limits(margin: Duration, max: Duration, min: Duration) -> DeadlineClientConfig {
        DeadlineClientConfig::default()
            .margin(margin)
            .max(max)
            .min(min)
    }

    fn deadline_after(now: Instant, wait: Duration) -> Deadline {
        Deadline::at(now + wait)
    }

    fn time_given(
        limits: &DeadlineClientConfig,
        left: Duration,
        requested: Option<Duration>,
    ) -> Option<Duration> {
        let now = time::now();
        let existing = time::after(now, left).map_or(Deadline::NEVER, Deadline::at);
        Some(limits.plan(now, existing, requested)?.given)
    }

    #[test]
    fn i1_next_service_gets_the_shortest_of_the_timeouts() {
        let limits = &limits(5 * MS, 100 * MS, Duration::ZERO);
        assert_eq!(time_given(limits, NONE, None), Some(100 * MS));
        assert_eq!(time_given(limits, 250 * MS, None), Some(100 * MS));
        assert_eq!(time_given(limits, 104 * MS, None), Some(99 * MS));
        assert_eq!(time_given(limits, 104 * MS, Some(50 * MS)), Some(50 * MS));
        assert_eq!(time_given(limits, 54 * MS, Some(50 * MS)), Some(49 * MS));
        assert_eq!(time_given(limits, NONE, Some(NONE)), Some(100 * MS));
    }

    #[test]
    fn i2_no_call_is_made_with_less_than_the_minimum_time() {
        let plain = &limits(5 * MS, NONE, Duration::ZERO);
        for none in [Duration::ZERO, MS, 5 * MS] {
            assert_eq!(time_given(plain, none, None), None, "{none:?}");
        }
        assert_eq!(time_given(plain, 5 * MS + NANO, None), Some(NANO));
        assert_eq!(time_given(plain, NONE, Some(Duration::ZERO)), None);
        assert_eq!(
            time_given(&limits(NONE, NONE, Duration::ZERO), 5 * MS, None),
            None
        );

        let with_min = &limits(Duration::ZERO, NONE, 10 * MS);
        assert_eq!(time_given(with_min, one_nano_less(10 * MS), None), None);
        assert_eq!(time_given(with_min, 10 * MS, None), Some(10 * MS));
        assert_eq!(time_given(with_min, NONE, Some(9 * MS)), None);
        let all = &limits(Duration::ZERO, NONE, NONE);
        assert_eq!(time_given(all, NONE, None), Some(NONE));
        assert_eq!(time_given(all, 1000 * MS, None), None);
    }

    #[test]
    fn i3_call_ends_one_margin_after_the_given_time() {
        let now = time::now();
        let limits = limits(5 * MS, 100 * MS, Duration::ZERO);
        for (existing, requested, deadline, kind) in [
            (Deadline::NEVER, None, 105, Kind::Timeout),
            (deadline_after(now, 250 * MS), None, 105, Kind::Timeout),
            (
                deadline_after(now, 105 * MS),
                None,
                105,
                Kind::DeadlineExceeded,
            ),
            (
                deadline_after(now, 50 * MS),
                None,
                50,
                Kind::DeadlineExceeded,
            ),
            (
                deadline_after(now, 50 * MS),
                Some(20 * MS),
                25,
                Kind::DeadlineExceeded,
            ),
            (Deadline::NEVER, Some(100 * MS), 105, Kind::DeadlineExceeded),
        ] {
            let plan = limits.plan(now, existing, requested).unwrap();
            assert_eq!(
                plan.deadline,
                deadline_after(now, deadline * MS),
                "{existing:?} {requested:?}"
            );
            assert_eq!(plan.kind, kind, "{existing:?} {requested:?}");
        }
    }

    #[test]
    fn i4_largest_durations_do_not_overflow() {
        let now = time::now();
        for margin in [Duration::ZERO, NANO, NONE] {
            let plan = limits(margin, NONE, Duration::ZERO).plan(now, Deadline::NEVER, None);
            let plan = plan.unwrap();
            assert_eq!((plan.given, plan.deadline), (NONE, Deadline::NEVER));
            let plan = limits(margin, one_nano_less(NONE), Duration::ZERO);
            let plan = plan.plan(now, Deadline::NEVER, None).unwrap();
            assert_eq!(plan.deadline, Deadline::NEVER);
        }
        assert!(!limits(MS, NONE, MS).has_time_limit(None));
        assert!(!limits(MS, NONE, MS).has_time_limit(Some(NONE)));
        assert!(limits(MS, NONE, MS).has_time_limit(Some(MS)));
        assert!(limits(MS, MS, MS).has_time_limit(None));
    }
}
