//! Computes the share of calls to reject, from the calls that the service accepted recently.
//!
//! # Invariants
//! - I1: calls in flight count as accepted, because a rejection is quicker than a success.
//! - I2: the throttle's own rejections count as calls that were not accepted.
//! - I3: some calls always pass.
//! - I4: once the overload has ended, a few accepted calls end the throttling.
//! - I5: no call is rejected while chance can explain the overloads.

use std::time::Duration;

use crate::classify::Outcome;
use crate::time::{self, Instant};

use super::ThrottleConfig;

const BUCKETS: u32 = 30;

/// After this time without an overload, each accepted call halves the share of rejections. A
/// shorter time would mistake a service with a per-second limit for a recovered one, because it can
/// accept all calls for almost a second.
const RECOVERY_DELAY: Duration = Duration::from_secs(1);
/// After this number of halvings the service has recovered, and its overloads are forgotten.
const HALVINGS_TO_RECOVER: u8 = 8;

/// The calls of the window.
#[derive(Debug)]
pub(super) struct Policy {
    config: ThrottleConfig,
    /// The newest bucket is the first.
    buckets: [Counts; BUCKETS as usize],
    bucket_ends: Instant,
    /// `None` if the service has recovered since, or was never overloaded.
    last_overload: Option<Instant>,
    halvings: u8,
    /// The number of all calls that passed and have ended.
    ended: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    accepted: f64,
    /// The calls that the service or the throttle has rejected.
    rejected: f64,
}

impl Policy {
    pub(super) fn new(config: ThrottleConfig, now: Instant) -> Self {
        Self {
            config,
            buckets: Default::default(),
            bucket_ends: now,
            last_overload: None,
            halvings: 0,
            ended: 0,
        }
    }

    pub(super) const fn config(&self) -> &ThrottleConfig {
        &self.config
    }

    pub(super) const fn reconfigure(&mut self, config: ThrottleConfig) {
        self.config = config;
    }

    /// Returns false if every call passes.
    pub(super) const fn may_reject(&self) -> bool {
        self.config.enabled && self.last_overload.is_some()
    }

    /// Returns the probability that a call is rejected. `began` is the total number of calls sent
    /// so far.
    pub(super) fn probability(&mut self, began: u64, now: Instant) -> f64 {
        if !self.may_reject() {
            return 0.0;
        }
        self.advance(now);
        let accepted: f64 = self.buckets.iter().map(|counts| counts.accepted).sum();
        let in_flight = u32::try_from(began.saturating_sub(self.ended)).unwrap_or(u32::MAX);
        let accepted = accepted + f64::from(in_flight);
        let rejected: f64 = self.buckets.iter().map(|counts| counts.rejected).sum();
        let calls = accepted + rejected;
        let (ratio, padding): (_, f64) = (
            self.config.accept_ratio.as_f64(),
            self.config.padding.into(),
        );
        let excess = calls - accepted / ratio;
        // At exactly the accept ratio, the excess has a variance of `calls * (1 - ratio) / ratio`.
        if excess * excess * ratio < padding * calls * (1.0 - ratio) {
            return 0.0;
        }
        let share = excess / (calls + padding);
        share.clamp(0.0, self.config.max_rejected.as_f64()) * 0.5_f64.powi(self.halvings.into())
    }

    /// Records a call that the throttle has rejected.
    pub(super) const fn record_rejection(&mut self) {
        self.buckets[0].rejected += 1.0;
    }

    /// Records the end of a call that passed.
    pub(super) fn record(&mut self, outcome: Outcome, now: Instant) {
        self.ended = self.ended.saturating_add(1);
        self.advance(now);
        match outcome {
            Outcome::Failure(failure)
                if failure.is_overload()
                    && (failure.is_counted() || self.config.count_rate_limits) =>
            {
                self.buckets[0].rejected += 1.0;
                self.last_overload = Some(now);
                self.halvings = 0;
            }
            Outcome::Success | Outcome::Failure(_) => {
                self.buckets[0].accepted += 1.0;
                self.recover(now);
            }
            Outcome::Ignored => {}
        }
    }

    fn recover(&mut self, now: Instant) {
        let is_recent = |overload| now.saturating_duration_since(overload) < RECOVERY_DELAY;
        if self.last_overload.is_none_or(is_recent) {
            return;
        }
        self.halvings = self.halvings.saturating_add(1);
        if self.halvings == HALVINGS_TO_RECOVER {
            self.last_overload = None;
            for counts in &mut self.buckets {
                counts.rejected = 0.0;
            }
        }
    }

    /// Drops the buckets that have left the window.
    fn advance(&mut self, now: Instant) {
        for _ in 0..BUCKETS {
            if now < self.bucket_ends {
                return;
            }
            self.buckets.rotate_right(1);
            self.buckets[0] = Counts::default();
            self.bucket_ends = self.end_of_bucket(self.bucket_ends);
        }
        self.bucket_ends = self.end_of_bucket(now);
    }

    fn end_of_bucket(&self, start: Instant) -> Instant {
        let length = self.config.window.checked_div(BUCKETS).unwrap_or_default();
        time::after(start, length).unwrap_or(start)
    }
}
