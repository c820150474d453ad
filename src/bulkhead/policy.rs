//! Decides when a wait ends, and why.
//!
//! # Invariants
//! - I1: a wait for a permit ends after `max_wait` or at the deadline, whichever is earlier. With
//!   the permit, a wait for the inner service ends at the deadline.
//! - I2: once the deadline has passed, it is the reason why the wait ended, even if other reasons
//!   apply too. The caller has given up.
//! - I3: a limit beyond the range of the clock never ends a wait.

use std::time::Duration;

use crate::context::Deadline;
use crate::time::{self, Instant};

use super::semaphore::WaitSettings;

/// The wait of one call in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    started: Instant,
    deadline: Deadline,
    queued: Option<WaitSettings>,
}

/// Why a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expired {
    Queue { retry_hint: Duration },
    Deadline { limit: Duration, elapsed: Duration },
}

impl Wait {
    pub(super) const fn for_permit(
        started: Instant,
        deadline: Deadline,
        settings: WaitSettings,
    ) -> Self {
        Self {
            started,
            deadline,
            queued: Some(settings),
        }
    }

    pub(super) fn elapsed(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.started)
    }

    /// Returns the time for which the call may stay in the queue.
    pub(super) fn allowed(&self) -> Duration {
        self.queued
            .map_or(Duration::MAX, |settings| settings.max_wait)
    }

    /// Returns when the wait ends; `None` means never.
    pub(super) fn ends_at(&self) -> Option<Instant> {
        let queue_ends_at = self
            .queued
            .and_then(|settings| time::after(self.started, settings.max_wait));
        time::sooner(queue_ends_at, self.deadline.instant())
    }

    /// Records that the permit was granted at `now`. Returns the reason for a rejection if the
    /// deadline has passed.
    ///
    /// A permit that arrives after `max_wait` is still used. After the deadline it is not.
    #[must_use]
    pub(super) fn admit(&mut self, now: Instant) -> Option<Expired> {
        self.queued = None;
        self.deadline.has_passed(now).then(|| self.expire(now))
    }

    /// Returns why the wait ended at `now`.
    #[must_use]
    pub(super) fn expire(&self, now: Instant) -> Expired {
        match self.queued {
            Some(settings) if !self.deadline.has_passed(now) => Expired::Queue {
                retry_hint: settings.retry_hint,
            },
            _ => Expired::Deadline {
                limit: self.deadline.remaining(self.started),
                elapsed: self.elapsed(now),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn settings(max_wait: Duration) -> WaitSettings {
        WaitSettings {
            max_wait,
            retry_hint: 7 * SECOND,
        }
    }

    #[test]
    fn permit_wait_ends_at_max_wait_or_earlier_deadline_i1() {
        let now = time::now();
        let in_two = Deadline::at(now + 2 * SECOND);
        let by_time = Wait::for_permit(now, in_two, settings(SECOND));
        assert_eq!(by_time.ends_at(), Some(now + SECOND));
        let retry_hint = 7 * SECOND;
        assert_eq!(by_time.expire(now + SECOND), Expired::Queue { retry_hint });

        let by_deadline = Wait::for_permit(now, in_two, settings(3 * SECOND));
        assert_eq!(by_deadline.ends_at(), Some(now + 2 * SECOND));
        let (limit, elapsed) = (2 * SECOND, 2 * SECOND);
        assert_eq!(
            by_deadline.expire(now + 2 * SECOND),
            Expired::Deadline { limit, elapsed }
        );
    }

    #[test]
    fn after_the_permit_only_the_deadline_ends_the_wait_i1() {
        let now = time::now();
        let mut wait = Wait::for_permit(now, Deadline::at(now + 2 * SECOND), settings(SECOND));
        assert_eq!(wait.admit(now + SECOND), None, "late, but it came");
        assert_eq!(wait.ends_at(), Some(now + 2 * SECOND));
        let mut endless = Wait::for_permit(now, Deadline::NEVER, settings(SECOND));
        assert_eq!((endless.admit(now), endless.ends_at()), (None, None));
    }

    #[test]
    fn passed_deadline_takes_precedence_over_max_wait_i2() {
        let now = time::now();
        let mut wait = Wait::for_permit(now, Deadline::at(now + 2 * SECOND), settings(SECOND));
        let late = now + 2 * SECOND;
        let expired = wait.expire(late);
        assert_matches!(expired, Expired::Deadline { .. });
        assert_eq!(wait.admit(late), Some(expired), "also before a permit");
    }

    #[test]
    fn longest_max_wait_never_ends_a_wait_i3() {
        let now = time::now();
        let wait = Wait::for_permit(now, Deadline::NEVER, settings(Duration::MAX));
        assert_eq!(wait.ends_at(), None);
        let soon = Wait::for_permit(now, Deadline::NEVER, settings(Duration::from_nanos(1)));
        assert_eq!(soon.ends_at(), Some(now + Duration::from_nanos(1)));
    }
}
