//! The state that the endpoints of one tier share.

use std::time::Duration;

use crate::time::Instant;

use super::choice::Candidates;
use super::member::{Member, State};

/// The weight of one result in the moving means of a tier.
const SAMPLE_WEIGHT: f64 = 0.01;

/// A tier keeps all its calls while this multiple of its available share is at least 1. It is the
/// overprovisioning factor of Envoy.
const HEADROOM: f64 = 1.4;

/// Consecutive failures are bad luck if they are more probable than this.
const BAD_LUCK: f64 = 0.0001;

/// A tier has one probe in this number of calls. Each failed probe doubles it, three times.
const CALLS_PER_PROBE: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Tier {
    /// The endpoints that are not ejected.
    pub(super) serving: Candidates,
    /// The number of endpoints with a weight, and of the ejected ones among them.
    pub(super) size: u32,
    pub(super) ejected: u32,
    /// The share of the calls that stay in this tier, if there is a next one.
    pub(super) share: f64,
    /// The next probe waits for this instant, and for this number of calls.
    pub(super) probe_at: Option<Instant>,
    pub(super) calls_until_probe: u32,
    pub(super) in_flight: u32,
    pub(super) consecutive_failures: u32,
    /// The mean duration of successes, in seconds. Zero before the first one.
    pub(super) latency: f64,
    /// The key of the last call that was beyond a quota.
    pub(super) limited_key: Option<u64>,
    successes: f64,
    last_success: Option<Instant>,
    failure_share: f64,
}

impl Tier {
    /// Derives the fields that depend on the states of the endpoints.
    pub(super) fn update(&mut self, number: u8, members: &[Member]) {
        let is_own = |member: &Member| member.listing.tier == number;
        self.serving = Candidates::of(members, |member| is_own(member) && !member.is_ejected());
        let own = || members.iter().filter(|member| is_own(member));
        self.in_flight = own().fold(0, |sum, member| sum.saturating_add(member.in_flight));
        let weighted = || own().filter(|member| member.weight > 0);
        self.size = weighted().map(|_| 1).sum();
        self.ejected = weighted()
            .map(|member| u32::from(member.is_ejected()))
            .sum();
        self.probe_at = weighted().filter_map(Member::probe_at).min();
        let available = |member: &Member| match member.state {
            State::Ejected(_) => 0.0,
            State::Returned(_) => member.ramp,
            // More endpoints are no reason to leave the tier.
            State::Serving | State::Added(_) => 1.0,
        };
        let sum = |part: &dyn Fn(&Member) -> f64| -> f64 {
            let weights = own().map(|member| f64::from(member.weight) * part(member));
            weights.sum()
        };
        self.share = HEADROOM * sum(&available) / sum(&|_| 1.0).max(1.0);
    }

    pub(super) const fn is_down(&self, eject_after: u32) -> bool {
        self.consecutive_failures >= eject_after.saturating_mul(2)
    }

    /// Returns true if one more ejection leaves at least half of the endpoints.
    pub(super) const fn can_spare_one(&self) -> bool {
        self.ejected < self.size / 2
    }

    /// Returns true if the failures of the whole tier do not explain those of one endpoint.
    pub(super) fn is_outlier(&self, consecutive_failures: u32) -> bool {
        self.failure_share.powf(consecutive_failures.into()) < BAD_LUCK
    }

    /// Spaces the probes. If calls are rare, each would otherwise probe a dead endpoint.
    pub(super) fn space_probes(&mut self, ejections: u32) {
        let doubled = CALLS_PER_PROBE << ejections.saturating_sub(1).min(3);
        let by_chance = self.size.checked_div(self.ejected).unwrap_or(0);
        self.calls_until_probe = doubled.max(by_chance);
    }

    /// Returns a duration as a multiple of the tier's latency.
    pub(super) fn slowness(&self, elapsed: Duration) -> Option<f64> {
        (self.latency > 0.0).then(|| elapsed.as_secs_f64() / self.latency)
    }

    /// An error response has no latency, because it would make the endpoints that work look slow.
    pub(super) fn record_success(&mut self, latency: Option<Duration>, now: Instant) {
        self.last_success = Some(now);
        if let Some(elapsed) = latency {
            self.successes += 1.0;
            let weight = SAMPLE_WEIGHT.max(1.0 / self.successes);
            self.latency += weight * (elapsed.as_secs_f64() - self.latency);
        }
        self.failure_share -= SAMPLE_WEIGHT * self.failure_share;
        self.consecutive_failures = 0;
    }

    /// If nothing has succeeded since a hung call began, the calls in flight count as hung too.
    /// Waiting for their timeouts would send their retries to this tier again.
    pub(super) fn record_failure(&mut self, hung_since: Option<Instant>) {
        if hung_since.is_some() && self.last_success < hung_since {
            self.consecutive_failures = self.consecutive_failures.max(self.in_flight);
        }
        self.failure_share += SAMPLE_WEIGHT * (1.0 - self.failure_share);
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
    }
}
