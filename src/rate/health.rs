//! Tracks the health of a shared limit's store, and decides when to probe a store that fails.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use crate::sync::Lock;
use crate::telemetry::{Counter, Labels, OutageLog};
use crate::time::{self, Instant};

use super::Sharing;

/// The shortest pause between a failed request and the next probe.
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// The pause before a probe is this multiple of the failed request's duration. So a caller that
/// sends sequential calls spends at most a fifth of its time on probes.
const PROBE_PAUSE_FACTOR: u32 = 4;
/// The grace period. Until the store has failed for this long, a call that the local share would
/// reject goes to the store. That outlasts a fork of the store's process, a slow command, or one or
/// two TCP retransmissions after 200 ms.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of store requests that continue in the background. With a latency of 200 ms,
/// that is enough for 20,000 calls a second.
const BACKGROUND_REQUESTS_MAX: usize = 4096;

/// The store of a layer, and its health.
#[derive(Debug)]
pub(super) struct Remote {
    pub(super) sharing: Sharing,
    outages: OutageLog,
    next_probe: Lock<Option<Instant>>,
    /// The end of the last outage's grace period. Only a failure after that time clears it, because
    /// the store may have recovered while there were no calls.
    grace: Lock<Option<Instant>>,
    /// Until this time, the store counts as slow and not as failing.
    slow_until: Lock<Option<Instant>>,
    /// Each background request holds a clone, so the reference count is their number.
    late_requests: Arc<()>,
    pub(super) local_calls: Counter,
}

impl Remote {
    pub(super) fn new(sharing: Sharing, labels: &Labels) -> Self {
        Self {
            sharing,
            outages: OutageLog::new(),
            next_probe: Lock::new(None),
            grace: Lock::new(None),
            slow_until: Lock::new(None),
            late_requests: Arc::default(),
            local_calls: labels.counter(
                "mainstay_rate_local_total",
                "Calls of a shared rate limit that were decided without its store.",
            ),
        }
    }

    /// Returns true if the last request failed, and no late response has arrived within the grace
    /// period.
    pub(super) fn is_failing(&self) -> bool {
        let has_passed = |until| until <= time::now();
        self.outages.is_failing() && self.slow_until.lock().is_none_or(has_passed)
    }

    /// Returns true if this call is the probe of a failing store.
    pub(super) fn starts_probe(&self, now: Instant) -> bool {
        let mut next_probe = self.next_probe.lock();
        let is_probe = next_probe.is_none_or(|next| next <= now);
        if is_probe {
            // Allows the next probe even if this one is cancelled and never records a result.
            *next_probe = time::after(now, self.sharing.timeout.saturating_add(PROBE_PAUSE));
        }
        is_probe
    }

    /// Returns the end of the store's grace period, unless it is over.
    pub(super) fn grace_period_end(&self) -> Option<Instant> {
        *self.grace.lock()
    }

    /// Returns a permit for a request to continue in the background, unless too many do. Half of
    /// the permits are reserved for calls that were admitted.
    pub(super) fn permit_late_request(&self, has_passed: bool) -> Option<Arc<()>> {
        let most = if has_passed {
            BACKGROUND_REQUESTS_MAX
        } else {
            BACKGROUND_REQUESTS_MAX / 2
        };
        let permit = Arc::clone(&self.late_requests);
        (Arc::strong_count(&permit) <= most).then_some(permit)
    }

    /// Records the response to a request. A quick response to a probe proves little, because the
    /// store may reject only writes.
    pub(super) fn record_response(&self, labels: &Labels, sent_at: Instant, is_probe: bool) {
        let now = time::now();
        let waited = now.saturating_duration_since(sent_at);
        if waited < self.sharing.timeout {
            if !is_probe {
                self.outages.succeeded(labels);
            }
        } else if waited <= GRACE_PERIOD {
            *self.slow_until.lock() = time::after(now, GRACE_PERIOD);
            self.outages.succeeded(labels);
        }
    }

    /// Records the failure of a request.
    pub(super) fn record_failure(
        &self,
        labels: &Labels,
        sent_at: Instant,
        message: &'static str,
        cause: &dyn Display,
    ) {
        let now = time::now();
        let waited = now.saturating_duration_since(sent_at);
        let pause = waited
            .min(self.sharing.timeout)
            .saturating_mul(PROBE_PAUSE_FACTOR);
        *self.next_probe.lock() = time::after(now, pause.max(PROBE_PAUSE));
        if !self.outages.is_failing() {
            *self.grace.lock() = time::after(sent_at, GRACE_PERIOD);
        }
        self.grace.lock().take_if(|ends| *ends <= now);
        self.outages.failed(labels, message, cause);
    }
}
