//! The expiry of old failures, which `forget_failures` turns on (B6).

use std::time::Duration;

use crate::breaker::state::Transition;
use crate::failure_history::{FailureExpiry, TTL_FROM_END};
use crate::time::Instant;

use super::{CircuitState, Policy};

/// A probe of this age may hang. The bad results then wait for its end before they expire.
const HUNG_PROBE_AGE: Duration = Duration::from_secs(10);

impl Policy {
    /// Records the times of a call with a bad result. A circuit that stays open for long remembers
    /// it longer, so that calls which are rarer than a minute can open it.
    pub(in crate::breaker) fn extend_expiry(&mut self, began: Instant, now: Instant) {
        self.expiry.record(began, now);
        let open = self.config.open_max.filter(|max| *max != Duration::MAX);
        let open = open.unwrap_or(*self.config.open_base);
        self.expiry.extend(now, open.saturating_add(TTL_FROM_END));
    }

    /// Forgets the bad results of a closed circuit if they had expired when a call `began`. Returns
    /// true if the statistics must forget them too.
    #[must_use]
    pub(in crate::breaker) fn forget_expired(&mut self, began: Instant) -> bool {
        let has_expired = self.expired_at(began).is_some();
        if has_expired {
            self.expiry = FailureExpiry::default();
            self.detector.reset_streak();
        }
        has_expired
    }

    /// Returns the instant at which the reason for an open or half-open circuit has expired.
    pub(super) fn open_state_expired_at(&self, now: Instant) -> Option<Instant> {
        let may_close = match &self.state {
            CircuitState::Open(until) => until.is_some(),
            CircuitState::HalfOpen(half_open) => half_open.age_of(0, now) < Some(HUNG_PROBE_AGE),
            CircuitState::Closed(_) | CircuitState::ForcedOpen | CircuitState::Disabled => false,
        };
        self.expired_at(now).filter(|_| may_close)
    }

    /// Closes a circuit whose bad results expired at this instant. A ramp has run since then.
    pub(super) fn close_after_expiry(&mut self, at: Instant) -> Transition {
        self.detector.reset_streak();
        Transition {
            is_after_expiry: true,
            ..self.close(at)
        }
    }

    /// Returns the instant at which the bad results have expired, if they have.
    fn expired_at(&self, now: Instant) -> Option<Instant> {
        let passed = self.expiry.passed_at(now);
        passed.filter(|_| self.config.forgets_failures())
    }
}
