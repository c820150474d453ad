//! Decides when a call ends, and why.
//!
//! # Invariants
//! - I1: a call ends at its limit or its deadline, whichever is earlier. Neither is ever extended.
//! - I2: if both end at the same instant, the deadline is the reason, because the caller has left.
//! - I3: a limit or deadline beyond the range of the clock never ends a call.
//! - I4: while the transport reads a request body, each piece gives the call another `idle`. The
//!   limit applies before the first piece and after the last.
//! - I5: if the sender of a body stalls, this does not count as a timeout of the service.

use std::time::Duration;

use crate::context::Deadline;
use crate::error::{Executed, Kind};
use crate::time::{self, Instant};

/// The limit and the deadline of one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    limit: Duration,
    deadline: Deadline,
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
    /// Counted from the first pending poll.
    after: Duration,
    /// The rejection when it ends the call.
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

    /// Returns the reason for a call that was due to end at `ends` and was ended at `now`.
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

/// How far the transport has read the request body.
#[derive(Clone, Copy, Debug)]
pub(super) enum BodyRead {
    /// The transport has not asked for the body yet.
    NotStarted,
    /// The transport took a piece at this instant, and has not asked for the next.
    Piece(Instant),
    /// The transport has waited since this instant for the sender's next piece.
    WaitingForSender(Instant),
    /// The transport took the last piece, or dropped the body, at this instant.
    Finished(Instant),
}

/// The limits and the progress of a call that uploads its request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upload {
    bounds: Bounds,
    idle: Duration,
    /// When the call became pending.
    began: Option<Instant>,
    pub(super) read: BodyRead,
}

/// The resolution of tokio's timers.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// The next step for a pending call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Check {
    /// Check again at this instant; `None` means no further check.
    Again(Option<Instant>),
    End(Expired),
}

impl Upload {
    pub(super) const fn new(bounds: Bounds, idle: Duration) -> Self {
        Self {
            bounds,
            idle,
            began: None,
            read: BodyRead::NotStarted,
        }
    }

    /// Returns true if the call has been pending.
    pub(super) const fn is_pending(&self) -> bool {
        self.began.is_some()
    }

    /// Checks a call that is pending at `now`.
    pub(super) fn check(&mut self, now: Instant) -> Check {
        let began = *self.began.get_or_insert(now);
        let (since, limit) = match self.read {
            BodyRead::NotStarted => (began, self.bounds.limit),
            BodyRead::Piece(at) | BodyRead::WaitingForSender(at) => (at, self.idle),
            BodyRead::Finished(at) => (at, self.bounds.limit),
        };
        let (ends, deadline) = (time::after(since, limit), self.bounds.deadline.instant());
        let first = time::sooner(ends, deadline);
        if first.is_none_or(|first| now < first) {
            return Check::Again(time::sooner(first, self.next_check(now)));
        }
        if first == deadline {
            let limit = self.bounds.deadline.remaining(began);
            return self.end(Kind::DeadlineExceeded, limit, began, now);
        }
        let kind = match self.read {
            BodyRead::WaitingForSender(_) => Kind::BodyFailed,
            BodyRead::NotStarted | BodyRead::Piece(_) | BodyRead::Finished(_) => Kind::Timeout,
        };
        self.end(kind, limit, since, now)
    }

    /// Returns when to check again, because progress of the body does not wake the call. Progress
    /// after this check cannot end the call earlier than that.
    fn next_check(&self, now: Instant) -> Option<Instant> {
        match self.read {
            BodyRead::Finished(_) => None,
            // At least the timer resolution, because the limit of a call may be zero.
            _ => time::after(now, self.idle.min(self.bounds.limit).max(TIMER_RESOLUTION)),
        }
    }

    fn end(&self, kind: Kind, limit: Duration, since: Instant, now: Instant) -> Check {
        let message: Option<&'static &'static str> = match (kind, self.read) {
            (Kind::BodyFailed, _) => Some(&"the upload stalled, as its sender gave no more data"),
            (Kind::Timeout, BodyRead::Piece(_)) => {
                Some(&"the upload stalled, as the service took no more data")
            }
            _ => None,
        };
        Check::End(Expired {
            kind,
            executed: Executed::Unknown,
            limit,
            elapsed: now.saturating_duration_since(since),
            message,
        })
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
    fn elapsed_includes_late_expiry() {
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

    const LIMIT: Duration = Duration::from_secs(3);
    const IDLE: Duration = Duration::from_secs(2);
    const NEVER: Duration = Duration::MAX;

    /// Returns when and why an upload without further progress ends.
    fn end(mut upload: Upload, mut now: Instant) -> (Instant, Expired) {
        for _ in 0..1000 {
            match upload.check(now) {
                Check::End(expired) => return (now, expired),
                Check::Again(at) => now = at.expect("the upload ends"),
            }
        }
        panic!("the upload never ends");
    }

    fn upload(read: BodyRead, limit: Duration, idle: Duration) -> Upload {
        let mut upload = Upload::new(Bounds::new(limit, None), idle);
        upload.read = read;
        upload
    }

    #[test]
    fn idle_limit_applies_only_during_upload_i4() {
        let began = time::now();
        let later = began + 60 * SECOND;
        for (read, ends, limit) in [
            (BodyRead::NotStarted, began + LIMIT, LIMIT),
            (BodyRead::Piece(later), later + IDLE, IDLE),
            (BodyRead::Finished(later), later + LIMIT, LIMIT),
        ] {
            let (ended, expired) = end(upload(read, LIMIT, IDLE), began);
            assert_eq!(ended, ends, "{read:?}");
            assert_eq!((expired.kind, expired.limit), (Kind::Timeout, limit));
            assert_eq!(expired.elapsed, limit);
        }
    }

    #[test]
    fn stalled_sender_is_not_a_service_timeout_i5() {
        let now = time::now();
        let (ended, expired) = end(upload(BodyRead::WaitingForSender(now), LIMIT, IDLE), now);
        assert_eq!(ended, now + IDLE);
        assert_eq!(expired.kind, Kind::BodyFailed);
    }

    #[test]
    fn deadline_wins_a_tie_during_upload_i2() {
        let now = time::now();
        for (left, kind) in [
            (IDLE, Kind::DeadlineExceeded),
            (IDLE + TIMER_RESOLUTION, Kind::Timeout),
        ] {
            let bounds = Bounds::new(LIMIT, deadline_in(now, left));
            let mut upload = Upload::new(bounds, IDLE);
            upload.read = BodyRead::Piece(now);
            let (ended, expired) = end(upload, now);
            assert_eq!((ended, expired.kind), (now + IDLE, kind));
        }
    }

    /// Progress of the body does not wake the call. So the next check must come before the earliest
    /// possible end.
    #[test]
    fn upload_is_checked_before_it_could_expire() {
        let now = time::now();
        let mut begun = upload(BodyRead::NotStarted, NEVER, IDLE);
        assert_eq!(begun.check(now), Check::Again(Some(now + IDLE)));
        let mut over = upload(BodyRead::Finished(now), NEVER, IDLE);
        assert_eq!(
            over.check(now),
            Check::Again(None),
            "no further progress is possible"
        );
        let mut endless = upload(BodyRead::NotStarted, NEVER, NEVER);
        assert_eq!(endless.check(now), Check::Again(None));
        let mut zero = upload(BodyRead::Piece(now), Duration::ZERO, IDLE);
        assert_eq!(
            zero.check(now),
            Check::Again(Some(now + TIMER_RESOLUTION)),
            "not immediately"
        );
    }
}
