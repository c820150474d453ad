//! The rule for probes that resend an old idempotency key. It applies to every `Rule`, also to the
//! textbook breaker.
//!
//! A server responds to such a key with the stored failure of an earlier call. That response shows
//! nothing about the service's health now, so the breaker ignores it. There are two exceptions for
//! probes, because old keys could otherwise take every probe slot and keep the circuit half-open:
//!
//! - If another probe fails, the probes with old keys count as failures too.
//! - If probes with old keys have blocked other calls for [`OLD_KEY_PROBE_LIMIT`], further ones
//!   that block a call count as successes.

use std::time::Duration;

use crate::breaker::half_open::ProbeId;
use crate::breaker::state::Epoch;
use crate::classify::{Failure, Outcome};
use crate::time::Instant;

use super::Policy;

/// The time for which probes with old keys may block other calls before they count as successes.
///
/// With a shorter time, the circuit could close between two bursts of new requests in an outage.
/// With a longer time, a worker that resends old keys would wait longer. The value is the length of
/// the default window. It was chosen on eight cases, not from measured gaps between bursts.
const OLD_KEY_PROBE_LIMIT: Duration = Duration::from_secs(10);

/// The failures that the probes of one half-open period have returned, with new and with old keys.
#[derive(Debug, Default)]
pub(in crate::breaker) struct ProbeFailures {
    /// The probes that count as failed.
    count: u8,
    /// The ignored probes with old idempotency keys. They become failures if another probe fails.
    ignored_old_keys: u8,
    /// The id of the next probe at the latest rejection. The probes with a lower id had begun by
    /// then.
    id_at_rejection: ProbeId,
    /// The time at which a probe that had blocked another call first ended with an old key's
    /// failure.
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

    /// Classifies a probe whose response was the stored failure of an old idempotency key.
    ///
    /// Such a probe has not reached the handler, so it counts as failed only if another probe
    /// fails. It must count then, or old keys could take the last free slot again and again.
    fn old_key_outcome(&mut self, probe: ProbeId, is_oldest: bool, now: Instant) -> Outcome {
        if self.count > 0 {
            return Outcome::Failure(Failure::transient());
        }
        // A worker that sends its oldest keys first may never give the slot to a new request.
        let has_blocked_a_call = probe < self.id_at_rejection;
        if has_blocked_a_call {
            let since = *self.blocking_since.get_or_insert(now);
            // Only the oldest probe may count as a success, because an older one could still fail.
            if is_oldest && now.saturating_duration_since(since) >= OLD_KEY_PROBE_LIMIT {
                return Outcome::Success;
            }
        }
        self.ignored_old_keys = self.ignored_old_keys.saturating_add(1);
        Outcome::Ignored
    }
}

impl Policy {
    /// Classifies a probe of `epoch` that got the stored failure of an old key. The probe is
    /// ignored if its half-open period is over.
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
            // The outage may continue. A success would add this streak to the service's normal
            // failure rate, and the circuit would then open again too late.
            self.detector.reset_streak();
        }
        outcome
    }
}
