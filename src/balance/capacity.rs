//! Estimates the number of concurrent calls that an overloaded endpoint can handle.

use std::time::Duration;

use crate::time::{self, Instant};

/// An endpoint's concurrency limit expires after this multiple of the latency from which it was
/// derived.
const TTL_LATENCY_FACTOR: u32 = 50;

/// A temporary limit, set after many calls to an endpoint hung or were rejected. Rare timeouts are
/// not a sign of overload, because some calls always take longer than others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// With this many calls in flight, the next one would be late or rejected.
    calls: u32,
    /// A successful call that takes longer than this shows that the endpoint's queue is too long.
    late_after: Duration,
    until: Instant,
}

impl Capacity {
    /// Returns the limit after a call has hung. `ahead` calls were in flight when it started.
    pub(super) fn after_hang(ahead: u32, elapsed: Duration, now: Instant) -> Self {
        Self {
            late_after: elapsed.div_f64(2.0),
            ..Self::after_rejection(ahead / 2, elapsed, now)
        }
    }

    /// Returns the limit after the endpoint has rejected a call as overloaded. `latency` is the
    /// usual duration of a success.
    pub(super) fn after_rejection(ahead: u32, latency: Duration, now: Instant) -> Self {
        Self {
            calls: ahead.max(1),
            late_after: Duration::MAX,
            until: time::after(now, latency.saturating_mul(TTL_LATENCY_FACTOR)).unwrap_or(now),
        }
    }

    /// Combines this limit with an earlier one, if that still applies.
    pub(super) fn merge(self, earlier: Option<Self>, now: Instant) -> Self {
        let earlier = earlier.filter(|it| now < it.until).unwrap_or(self);
        Self {
            calls: self.calls.min(earlier.calls),
            late_after: self.late_after.min(earlier.late_after),
            until: self.until.max(earlier.until),
        }
    }

    pub(super) fn record_success(&mut self, ahead: u32, elapsed: Duration) {
        self.calls = if elapsed > self.late_after {
            self.calls.min(ahead).max(1)
        } else {
            self.calls.saturating_add(1)
        };
    }

    pub(super) fn is_reached(&self, in_flight: u32, now: Instant) -> bool {
        in_flight >= self.calls && now < self.until
    }
}
