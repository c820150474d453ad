//! Rules that keep an open circuit from rejecting calls long after the service is back.

use std::time::Duration;

use crate::time::{self, Instant};

use super::evidence::{Evidence, PAUSE};
use super::open_duration::BadResult;

/// The rules accept the loss of calls for one part in this many of the outage's time.
const PARTS: u32 = 50;

/// A service may always ask for this open duration.
const PUSHBACK_MIN: Duration = Duration::from_secs(1);

/// The time from the opening of a circuit for an outage until it closes.
#[derive(Debug, Default)]
pub(super) struct Outage {
    /// The time from which the next probe is admitted.
    probe_due: Option<Instant>,
    /// The calls that may still pass beside the latest probe.
    companions: u64,
}

impl Outage {
    /// Records that the circuit opened, or opened again.
    pub(super) const fn open(&mut self, until: Option<Instant>) {
        self.probe_due = until;
        self.companions = 0;
    }

    /// Returns true if no call came for so long that the failures are no evidence any more.
    pub(super) fn has_expired(&self, evidence: &Evidence, open: Duration, now: Instant) -> bool {
        self.follows_pause(evidence, open.max(PAUSE), now)
    }

    /// Records a probe that blocks others for `blocks`.
    ///
    /// After a pause, the probe may be the first of a burst. To reject the rest would lose the
    /// calls of that whole time, on old evidence.
    pub(super) fn probe(&mut self, evidence: &Evidence, blocks: Duration, now: Instant) {
        self.companions = if self.follows_pause(evidence, blocks, now) {
            evidence.most_in_flight().saturating_mul(2)
        } else {
            0
        };
        self.probe_due = time::after(now, blocks);
    }

    pub(super) fn would_admit_companion(&self, now: Instant) -> bool {
        self.companions > 0 && self.probe_due.is_some_and(|due| now < due)
    }

    /// Returns true if a call passes beside the latest probe.
    pub(super) fn admit_companion(&mut self, now: Instant) -> bool {
        let is_admitted = self.would_admit_companion(now);
        self.companions = self.companions.saturating_sub(1);
        is_admitted
    }

    /// Returns true if a probe has been due for longer than `least` and the acceptable loss.
    fn follows_pause(&self, evidence: &Evidence, least: Duration, now: Instant) -> bool {
        let pause = now.saturating_duration_since(self.probe_due.unwrap_or(now));
        pause > least.max(acceptable_loss(evidence))
    }
}

/// Shortens the time that the service requests to a small part of the outage so far. Many services
/// send the same time in every response, whenever they will be back.
pub(super) fn limit_pushback(bad: BadResult, evidence: &Evidence) -> BadResult {
    let limit = acceptable_loss(evidence).max(PUSHBACK_MIN);
    match bad {
        BadResult::Failure { retry_after } => BadResult::Failure {
            retry_after: retry_after.map(|wait| wait.min(limit)),
        },
        BadResult::Slow => bad,
    }
}

fn acceptable_loss(evidence: &Evidence) -> Duration {
    evidence.lasted().checked_div(PARTS).unwrap_or_default()
}
