//! Decides when a body is ended, and by which limit.
//!
//! # Invariants
//! - I1: the earliest limit ends the body. A frame restarts the idle limit and no other.
//! - I2: if several limits pass at the same instant, the deadline applies first, then `total`.
//! - I3: a limit or deadline beyond the range of the clock never ends a body.
//! - I4: the idle limit runs while a reader waits: from a pending poll until the next frame. Time
//!   without a waiting reader does not count.
//! - I5: `first` applies until the first frame. `idle` applies after the first frame.

use std::time::Duration;

use crate::context::Deadline;
use crate::error::Kind;
use crate::time::{self, Instant};

use super::BodyLimits;

/// The limits that can end a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitKind {
    First,
    Idle,
    Total,
    Deadline,
}

impl LimitKind {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Idle => "idle",
            Self::Total => "total",
            Self::Deadline => "deadline",
        }
    }

    pub(super) const fn kind(self) -> Kind {
        match self {
            Self::First | Self::Idle | Self::Total => Kind::Timeout,
            Self::Deadline => Kind::DeadlineExceeded,
        }
    }

    pub(super) const fn message(self) -> &'static &'static str {
        match self {
            Self::First => &"the body stalled at its start",
            Self::Idle => &"the body stalled",
            Self::Total => &"the body took too long",
            Self::Deadline => &"the deadline passed before the end of the body",
        }
    }
}

/// When a body is ended, and by which limit, if no frame arrives before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NextTimeout {
    pub(super) at: Instant,
    pub(super) by: LimitKind,
}

/// The details of a limit that has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeoutDetails {
    pub(super) by: LimitKind,
    pub(super) limit: Duration,
    pub(super) elapsed: Duration,
    /// How long the reader had been waiting for the next frame.
    pub(super) silent: Duration,
}

/// The state of one body with respect to its limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct BodyState {
    limits: BodyLimits,
    /// The arrival of the response headers, from which the limits `first` and `total` count.
    /// Without those two limits, it is the time at which the body's limits were first checked.
    started: Option<Instant>,
    awaited: AwaitedFrame,
    /// The start of the reader's current wait.
    waiting_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
enum AwaitedFrame {
    First,
    Next,
}

impl BodyState {
    /// Creates the state of a body whose headers arrived at `headers_at`. `headers_at` may be
    /// `None` if the body has neither a `first` nor a `total` limit.
    pub(super) const fn new(limits: BodyLimits, headers_at: Option<Instant>) -> Self {
        Self {
            limits,
            started: headers_at,
            awaited: AwaitedFrame::First,
            waiting_since: None,
        }
    }

    /// Returns the deadline of the caller.
    pub(super) const fn deadline(&self) -> Deadline {
        self.limits.deadline
    }

    /// Returns true while a reader waits for a frame.
    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Records that a reader found no frame at `now`. Returns the next timeout, or `None` if there
    /// is no limit.
    #[must_use]
    pub(super) fn wait(&mut self, now: Instant) -> Option<NextTimeout> {
        self.started.get_or_insert(now);
        self.waiting_since.get_or_insert(now);
        self.next_timeout()
    }

    /// Records a frame that is not the last.
    pub(super) const fn record_frame(&mut self) {
        self.awaited = AwaitedFrame::Next;
        self.waiting_since = None;
    }

    /// Returns the limit that has passed at `now`, if any. Used while frames arrive without a wait.
    #[must_use]
    pub(super) fn overdue(&mut self, now: Instant) -> Option<NextTimeout> {
        self.started.get_or_insert(now);
        self.next_timeout().filter(|end| end.at <= now)
    }

    /// Returns the details of the limit `by`, which ended the body at `now`.
    #[must_use]
    pub(super) fn expire(&self, by: LimitKind, now: Instant) -> TimeoutDetails {
        let began = self.started.unwrap_or(now);
        let (since, limit) = match by {
            LimitKind::First => (began, self.limits.first),
            LimitKind::Idle => (self.waiting_since.unwrap_or(now), self.limits.idle),
            LimitKind::Total => (began, self.limits.total),
            LimitKind::Deadline => (began, self.limits.deadline.remaining(began)),
        };
        TimeoutDetails {
            by,
            limit,
            elapsed: now.saturating_duration_since(since),
            silent: now.saturating_duration_since(self.waiting_since.unwrap_or(now)),
        }
    }

    /// Returns the next timeout, or `None` if there is no limit.
    pub(super) fn next_timeout(&self) -> Option<NextTimeout> {
        let after = |from: Option<Instant>, limit| from.and_then(|from| time::after(from, limit));
        let next = match self.awaited {
            AwaitedFrame::First => (LimitKind::First, after(self.started, self.limits.first)),
            AwaitedFrame::Next => (LimitKind::Idle, after(self.waiting_since, self.limits.idle)),
        };
        let ends = [
            (LimitKind::Deadline, self.limits.deadline.instant()),
            (LimitKind::Total, after(self.started, self.limits.total)),
            next,
        ];
        let ends = ends
            .into_iter()
            .filter_map(|(by, at)| at.map(|at| NextTimeout { at, by }));
        // `min_by_key` returns the first of several equal elements (I2).
        ends.min_by_key(|end| end.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::BodyTimeoutConfig;

    const SECOND: Duration = Duration::from_secs(1);
    const NANO: Duration = Duration::from_nanos(1);
    const NEVER: Duration = Duration::MAX;

    fn limits(first: Duration, idle: Duration, total: Duration) -> BodyLimits {
        let config = BodyTimeoutConfig::default();
        BodyLimits::new(&config.first(first).idle(idle).total(total)).unwrap()
    }

    #[expect(clippy::unnecessary_wraps, reason = "`BodyState` returns an `Option`")]
    fn timeout_at(at: Instant, by: LimitKind) -> Option<NextTimeout> {
        Some(NextTimeout { at, by })
    }

    #[test]
    fn idle_limit_replaces_first_frame_limit_after_a_frame_i5() {
        let headers_at = time::now();
        let mut state = BodyState::new(limits(9 * SECOND, SECOND, NEVER), Some(headers_at));
        let ends = timeout_at(headers_at + 9 * SECOND, LimitKind::First);
        assert_eq!(state.wait(headers_at + 2 * SECOND), ends);
        assert_eq!(state.wait(headers_at + 3 * SECOND), ends, "the same wait");
        let expired = state.expire(LimitKind::First, headers_at + 10 * SECOND);
        assert_eq!((expired.limit, expired.elapsed), (9 * SECOND, 10 * SECOND));

        state.record_frame();
        let ends = timeout_at(headers_at + 21 * SECOND, LimitKind::Idle);
        assert_eq!(state.wait(headers_at + 20 * SECOND), ends, "first is over");
    }

    #[test]
    fn idle_limit_runs_only_while_a_reader_waits_i4() {
        let headers_at = time::now();
        let mut state = BodyState::new(limits(SECOND, SECOND, NEVER), Some(headers_at));
        state.record_frame();
        assert!(!state.is_waiting());
        assert_eq!(
            state.overdue(headers_at + 60 * SECOND),
            None,
            "no reader waits"
        );
        let began = headers_at + 60 * SECOND;
        assert_eq!(
            state.wait(began),
            timeout_at(began + SECOND, LimitKind::Idle)
        );
        assert!(state.is_waiting());
        assert_eq!(
            state.wait(began + SECOND / 2),
            timeout_at(began + SECOND, LimitKind::Idle),
            "a second call does not extend the limit"
        );
        let expired = state.expire(LimitKind::Idle, began + 2 * SECOND);
        assert_eq!((expired.limit, expired.elapsed), (SECOND, 2 * SECOND));
        state.record_frame();
        let again = began + 2 * SECOND;
        assert_eq!(
            state.wait(again),
            timeout_at(again + SECOND, LimitKind::Idle)
        );
    }

    #[test]
    fn frames_do_not_extend_the_total_limit_or_the_deadline_i1() {
        let headers_at = time::now();
        let all = limits(SECOND, SECOND, 3 * SECOND);
        let mut state = BodyState::new(all, Some(headers_at));
        for half in 1..=4 {
            state.record_frame();
            let _ = state.wait(headers_at + half * SECOND / 2);
        }
        state.record_frame();
        let late = headers_at + 5 * SECOND / 2;
        assert_eq!(
            state.wait(late),
            timeout_at(headers_at + 3 * SECOND, LimitKind::Total)
        );
        let at = headers_at + 11 * SECOND / 4;
        let mut state = BodyState::new(all.deadline(Deadline::at(at)), Some(headers_at));
        state.record_frame();
        assert_eq!(state.wait(late), timeout_at(at, LimitKind::Deadline));
        let expired = state.expire(LimitKind::Deadline, late + SECOND);
        assert_eq!(expired.limit, 11 * SECOND / 4);
        assert_eq!(expired.elapsed, 7 * SECOND / 2);
        assert_eq!(expired.silent, SECOND);
    }

    #[test]
    fn simultaneous_limits_apply_in_order_i2() {
        let headers_at = time::now();
        let same = limits(SECOND, SECOND, SECOND);
        let deadline = Deadline::at(headers_at + SECOND);
        for later in [false, true] {
            let began = |limits| {
                let mut state = BodyState::new(limits, Some(headers_at));
                if later {
                    state.record_frame();
                }
                state.wait(headers_at).unwrap().by
            };
            assert_eq!(began(same.deadline(deadline)), LimitKind::Deadline);
            assert_eq!(began(same), LimitKind::Total);
            let nearly = same.deadline(Deadline::at(headers_at + SECOND + NANO));
            assert_eq!(began(nearly), LimitKind::Total);
        }
    }

    #[test]
    fn limits_beyond_the_clock_never_end_a_body_i3() {
        let headers_at = time::now();
        let mut state = BodyState::new(limits(NEVER, NEVER, NEVER), None);
        assert_eq!(state.wait(headers_at), None);
        state.record_frame();
        assert_eq!(state.wait(headers_at), None);
        assert_eq!(state.overdue(headers_at + 100 * SECOND), None);
        let until = BodyLimits::until(Deadline::NEVER);
        assert_eq!(until, limits(NEVER, NEVER, NEVER));
    }

    #[test]
    fn body_with_any_limit_is_not_unlimited() {
        let is_unlimited = |limits: BodyLimits| limits.is_unlimited();
        assert!(is_unlimited(limits(NEVER, NEVER, NEVER)));
        for bounded in [
            limits(SECOND, NEVER, NEVER),
            limits(NEVER, SECOND, NEVER),
            limits(NEVER, NEVER, SECOND),
            BodyLimits::until(Deadline::at(time::now())),
        ] {
            assert!(!is_unlimited(bounded), "{bounded:?}");
        }
    }

    #[test]
    fn limit_passes_exactly_at_its_expiry() {
        let headers_at = time::now();
        for limit in [NANO, SECOND] {
            let mut state = BodyState::new(limits(NEVER, NANO, limit), Some(headers_at));
            state.record_frame();
            assert_eq!(state.overdue(headers_at + limit - NANO), None);
            let overdue = state.overdue(headers_at + limit);
            assert_eq!(overdue, timeout_at(headers_at + limit, LimitKind::Total));
        }
    }

    #[test]
    fn without_start_time_elapsed_counts_from_first_clock_read() {
        let headers_at = time::now();
        let until = BodyLimits::until(Deadline::at(headers_at + SECOND));
        assert!(!until.has_limit_from_headers());
        let mut state = BodyState::new(until, None);
        let _ = state.wait(headers_at + SECOND / 4);
        let expired = state.expire(LimitKind::Deadline, headers_at + SECOND);
        assert_eq!(expired.limit, 3 * SECOND / 4);
        assert_eq!(expired.elapsed, 3 * SECOND / 4);
        // A deadline that has already passed.
        let mut late = BodyState::new(until, None);
        assert_eq!(
            late.wait(headers_at + 2 * SECOND),
            timeout_at(headers_at + SECOND, LimitKind::Deadline)
        );
    }

    #[test]
    fn earlier_deadline_wins_and_idle_limit_needs_no_start_time() {
        let now = time::now();
        let (soon, late) = (Deadline::at(now), Deadline::at(now + SECOND));
        assert_eq!(
            BodyLimits::until(late).deadline(soon),
            BodyLimits::until(soon).deadline(late)
        );
        assert!(limits(SECOND, NEVER, NEVER).has_limit_from_headers());
        assert!(limits(NEVER, NEVER, SECOND).has_limit_from_headers());
        assert!(!limits(NEVER, SECOND, NEVER).has_limit_from_headers());
    }
}
