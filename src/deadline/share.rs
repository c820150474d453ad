//! Limits the share of requests that may be rejected because they arrived expired.
//!
//! # Invariants
//! - I1: at any moment of a window, the rejections are at most the allowed share of its arrivals.
//! - I2: a share of zero rejects no request, and a share of one rejects every expired request.
//! - I3: a window lasts [`WINDOW`] from its first arrival. Nothing is carried into the next window.

use std::time::Duration;

use crate::sync::Lock;
use crate::time::Instant;
use crate::value::Ratio;

/// The same value as in Finagle's `DeadlineFilter`.
pub(super) const WINDOW: Duration = Duration::from_secs(10);

/// The decision about a request that arrived without time left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum ExpiredAction {
    Reject,
    Admit,
}

/// The counts of the current window.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RejectionShare {
    started: Option<Instant>,
    arrivals: u64,
    rejections: u64,
}

impl RejectionShare {
    /// Counts a request that arrived at `now`.
    pub(super) fn count_arrival(&mut self, now: Instant) {
        let is_open = self
            .started
            .is_some_and(|started| now.saturating_duration_since(started) < WINDOW);
        if !is_open {
            *self = Self {
                started: Some(now),
                ..Self::default()
            };
        }
        self.arrivals = self.arrivals.saturating_add(1);
    }

    /// Counts an expired request that arrived at `now`, and decides whether to reject it.
    pub(super) fn decide_expired(&mut self, now: Instant, max_share: Ratio) -> ExpiredAction {
        self.count_arrival(now);
        let rejections = self.rejections.saturating_add(1);
        if rejections > max_share.of(self.arrivals) {
            return ExpiredAction::Admit;
        }
        self.rejections = rejections;
        debug_assert!(self.rejections <= self.arrivals, "I1");
        ExpiredAction::Reject
    }
}

/// The [`RejectionShare`] of one layer.
///
/// Requests are counted only while the allowed share is between 0 and 1. With any other share, a
/// call takes no lock and reads no clock for this.
#[derive(Debug, Default)]
pub(super) struct SharedRejections(Lock<RejectionShare>);

impl SharedRejections {
    /// Returns true if every arrival is counted, which needs the clock.
    pub(super) fn counts_arrivals(max_share: Ratio) -> bool {
        max_share != Ratio::ZERO && max_share != Ratio::ONE
    }

    /// Counts an arrival that needs no decision: it is in time, or is rejected regardless of the
    /// share.
    pub(super) fn count_arrival(&self, now: Instant, max_share: Ratio) {
        if Self::counts_arrivals(max_share) {
            self.0.lock().count_arrival(now);
        }
    }

    /// Decides whether to reject a request that arrived at `now` without time left.
    pub(super) fn decide_expired(&self, now: Instant, max_share: Ratio) -> ExpiredAction {
        match max_share {
            Ratio::ZERO => ExpiredAction::Admit,
            Ratio::ONE => ExpiredAction::Reject,
            _ => self.0.lock().decide_expired(now, max_share),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time;

    const LAST_NANO_OF_WINDOW: Duration = Duration::from_nanos(9_999_999_999);

    fn count_rejected(
        share: &mut RejectionShare,
        now: Instant,
        max_share: Ratio,
        expired: u32,
    ) -> u32 {
        let actions = (0..expired).map(|_| share.decide_expired(now, max_share));
        actions
            .map(|action| u32::from(action == ExpiredAction::Reject))
            .sum()
    }

    #[test]
    fn i2_share_of_zero_rejects_none_and_one_rejects_all() {
        let now = time::now();
        let smallest = Ratio::new(0.000_001).unwrap();
        assert_eq!(
            count_rejected(&mut RejectionShare::default(), now, Ratio::ZERO, 1000),
            0
        );
        assert_eq!(
            count_rejected(&mut RejectionShare::default(), now, Ratio::ONE, 1000),
            1000
        );
        assert_eq!(
            count_rejected(&mut RejectionShare::default(), now, smallest, 1000),
            0
        );
    }

    #[test]
    fn i1_rejections_never_exceed_the_share_of_arrivals() {
        let now = time::now();
        let fifth = Ratio::percent(20).unwrap();
        let mut share = RejectionShare::default();
        assert_eq!(
            count_rejected(&mut share, now, fifth, 4),
            0,
            "a fifth of 4 is none"
        );
        assert_eq!(
            count_rejected(&mut share, now, fifth, 1),
            1,
            "the fifth one"
        );
        assert_eq!(count_rejected(&mut share, now, fifth, 95), 19);

        let mut share = RejectionShare::default();
        for _ in 0..50 {
            share.count_arrival(now);
        }
        assert_eq!(count_rejected(&mut share, now, fifth, 20), 14);
        assert_eq!((share.arrivals, share.rejections), (70, 14));
    }

    #[test]
    fn i3_new_window_starts_after_ten_seconds() {
        let started = time::now();
        let fifth = Ratio::percent(20).unwrap();
        let mut share = RejectionShare::default();
        for _ in 0..100 {
            share.count_arrival(started);
        }
        assert_eq!(
            count_rejected(&mut share, started + LAST_NANO_OF_WINDOW, fifth, 1),
            1
        );
        let after = started + WINDOW;
        assert_eq!(count_rejected(&mut share, after, fifth, 4), 0);
        assert_eq!(
            count_rejected(&mut share, after + LAST_NANO_OF_WINDOW, fifth, 1),
            1
        );
        assert_eq!(
            count_rejected(&mut share, started, fifth, 1),
            0,
            "an earlier clock"
        );
    }

    #[test]
    fn largest_counts_do_not_overflow() {
        let now = time::now();
        let mut share = RejectionShare {
            started: Some(now),
            arrivals: u64::MAX,
            rejections: u64::MAX - 1,
        };
        assert_eq!(count_rejected(&mut share, now, Ratio::ONE, 3), 3);
        assert_eq!(count_rejected(&mut share, now, Ratio::ZERO, 3), 0);
    }
}
