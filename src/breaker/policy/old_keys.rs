//! The rule for probes that resend an old idempotency key.

use std::time::Duration;

use crate::breaker::half_open::ProbeId;
use crate::breaker::state::Epoch;
use crate::classify::{Failure, Outcome};
use crate::time::Instant;

use super::Policy;

/// The time for which probes with old idempotency keys may keep other calls out. It is the default
/// window, and spans the usual gaps between bursts of new requests.
const OLD_KEY_PROBE_LIMIT: Duration = Duration::from_secs(10);

/// The failures that the probes of one half-open period have returned, with new and with old keys.
#[derive(Debug, Default)]
pub(in crate::breaker) struct ProbeFailures {
    /// The probes that count as failed.
    count: u8,
    /// The ignored probes with old idempotency keys. They become failures if another probe fails.
    ignored_old_keys: u8,
    /// The probes with a lower id had begun when a call last found no free slot.
    id_at_rejection: ProbeId,
    /// The time since which probes with old idempotency keys have kept other calls out.
    blocking_since: Option<Instant>,
}

impl ProbeFailures {
    pub(in crate::breaker) const fn count(&self) -> u8 {
        self.count
    }

    /// Counts a failed probe, and with it the probes with old keys that were ignored so far.
    pub(in crate::breaker) fn record_failure(&mut self) {
        let ignored_old_keys = std::mem::take(&mut self.ignored_old_keys);
        self.count = self
            .count
            .saturating_add(ignored_old_keys)
            .saturating_add(1);
    }

    /// Records that a call found no free slot. `next` is the id that the next probe will get.
    pub(in crate::breaker) const fn record_rejection(&mut self, next: ProbeId) {
        self.id_at_rejection = next;
    }

    /// Records a probe that got the failure of an earlier call. Returns how it counts.
    ///
    /// Such a probe has not reached the handler, so it fails only together with another probe.
    /// If it never failed, it could take the last slot that the failed probes have left.
    fn old_key_outcome(&mut self, probe: ProbeId, is_oldest: bool, now: Instant) -> Outcome {
        if self.count > 0 {
            return Outcome::Failure(Failure::transient());
        }
        // A worker that sends its oldest keys first may never give the slot to a new request.
        let has_blocked_a_call = probe < self.id_at_rejection;
        if has_blocked_a_call {
            let since = *self.blocking_since.get_or_insert(now);
            // An older probe may still fail.
            if is_oldest && now.saturating_duration_since(since) >= OLD_KEY_PROBE_LIMIT {
                return Outcome::Success;
            }
        }
        self.ignored_old_keys = self.ignored_old_keys.saturating_add(1);
        Outcome::Ignored
    }
}

impl Policy {
    pub(in crate::breaker) fn old_key_outcome(
        &mut self,
        epoch: Epoch,
        probe: ProbeId,
        now: Instant,
    ) -> Outcome {
        let Some(half_open) = self.half_open(epoch) else {
            return Outcome::Ignored;
        };
        let is_oldest = half_open.is_oldest(probe);
        let outcome = half_open.failures.old_key_outcome(probe, is_oldest, now);
        if outcome == Outcome::Success {
            // The outage may go on. If its failures counted as usual, the circuit would open late.
            self.detector.reset_streak();
        }
        outcome
    }
}
