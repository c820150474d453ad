//! Decides when a hedge is sent, and which of two results the caller gets.
//!
//! # Invariants
//! - I1: there are never more hedges than the configured share of the calls.
//! - I2: no call is hedged before the minimum number of durations is known.
//! - I3: a transient failure does not end a call while its other attempt runs.
//! - I4: if one attempt may have run, the result does not claim that the request did not run.
//! - I5: a service that fails or is overloaded gets fewer hedges, or none.

use std::time::Duration;

use crate::classify::{Failure, Outcome, Pushback};
use crate::error::Executed;
use crate::failure_history::FAILURE_TTL_FROM_CALL_START;
use crate::time::Instant;
use crate::value::{Quantiles, Ratio};

use super::HedgeConfig;

/// The credit that one hedge costs. Each call earns the configured share of that amount.
const HEDGE_COST: u32 = Ratio::ONE.millionths();
/// Slow calls come in groups, so credit for this many hedges can be saved.
const MAX_CREDIT: u32 = 30 * HEDGE_COST;
/// The number of calls after which the delay is computed again.
const CALLS_PER_REFRESH: u32 = 100;

/// The durations of recent calls, and the credit for hedges.
#[derive(Debug)]
pub(super) struct Policy {
    config: HedgeConfig,
    durations: Quantiles,
    window_began: Instant,
    timing: Option<Timing>,
    credit: u32,
    last_overload: Option<Instant>,
    last_rate_limit: Option<Instant>,
}

/// The times derived from the recent durations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The age at which a call is hedged.
    pub(super) delay: Duration,
    /// The usual duration of a call. A hedge with less time until the deadline is not sent.
    pub(super) median: Duration,
}

impl Policy {
    pub(super) fn new(config: HedgeConfig, now: Instant) -> Self {
        Self {
            config,
            durations: Quantiles::new(),
            window_began: now,
            timing: None,
            credit: 0,
            last_overload: None,
            last_rate_limit: None,
        }
    }

    pub(super) const fn config(&self) -> &HedgeConfig {
        &self.config
    }

    pub(super) fn reconfigure(&mut self, config: HedgeConfig) {
        self.config = config;
        self.timing = self.compute_timing();
    }

    pub(super) const fn timing(&self) -> Option<Timing> {
        self.timing
    }

    /// Counts a call that is safe to hedge. Returns its timing, if there is one yet.
    pub(super) fn begin(&mut self) -> Option<Timing> {
        let earned = self.config.share.millionths();
        self.credit = self.credit.saturating_add(earned).min(MAX_CREDIT);
        self.timing
    }

    /// Deducts the credit for a hedge. Returns false if there is too little, or after a recent
    /// overload.
    #[must_use]
    pub(super) fn withdraw(&mut self, now: Instant) -> bool {
        let is_over = |last: Option<Instant>, pause| {
            last.is_none_or(|last| now.saturating_duration_since(last) >= pause)
        };
        // The pause after a 429 can be longer than after an overload, because a client near a
        // per-minute limit stays near it.
        let is_allowed = self.credit >= HEDGE_COST
            && is_over(self.last_overload, self.config.window)
            && is_over(
                self.last_rate_limit,
                self.config.window.max(FAILURE_TTL_FROM_CALL_START),
            );
        if is_allowed {
            self.credit = self.credit.saturating_sub(HEDGE_COST);
        }
        is_allowed
    }

    /// Records a failed attempt. It costs the credit of one hedge, to leave the shared budget to
    /// its retry.
    pub(super) fn record_failure(&mut self, failure: Failure, now: Instant) {
        self.credit = self.credit.saturating_sub(HEDGE_COST);
        if failure.is_overload() && failure.is_counted() {
            self.last_overload = Some(now);
        } else if failure.is_overload() {
            self.last_rate_limit = Some(now);
        }
    }

    /// Records the duration of a first attempt.
    pub(super) fn record(&mut self, duration: Duration, now: Instant) {
        let is_old = now.saturating_duration_since(self.window_began) >= self.config.window;
        if is_old && self.durations.in_window() >= self.config.min_calls {
            self.durations.rotate();
            self.window_began = now;
        }
        self.durations.record(duration);
        if self.timing.is_none() || self.durations.in_window() % CALLS_PER_REFRESH == 1 {
            self.timing = self.compute_timing();
        }
    }

    fn compute_timing(&self) -> Option<Timing> {
        if self.durations.count() < self.config.min_calls.into() {
            return None;
        }
        let share = self.config.share;
        let quantile = self.durations.upper_quantile(share)?;
        // If slightly more calls than the share are very slow, the quantile is one of them, and
        // every hedge would come too late. A lower quantile limits that jump.
        let wider = Ratio::new(share.as_f64() * 1.25).ok()?;
        let limit = self.durations.upper_quantile(wider)?.saturating_mul(2);
        Some(Timing {
            delay: quantile.min(limit).max(self.config.min_delay),
            median: self.durations.upper_quantile(Ratio::hundredths(50))?,
        })
    }
}

/// Returns true if a result ends its call although the other attempt still runs.
pub(super) const fn is_final(outcome: Outcome) -> bool {
    match outcome {
        Outcome::Success => true,
        Outcome::Failure(failure) => !failure.is_transient(),
        Outcome::Ignored => false,
    }
}

/// Ranks the results of a call if both attempts have failed. The caller gets the higher one.
/// `rejected` is set if the result is a rejection.
pub(super) fn rank(outcome: Outcome, rejected: Option<Executed>) -> impl Ord {
    let failure = outcome.failure();
    let executed = rejected.or(failure.map(Failure::was_executed));
    // An outer retry must obey the stricter instruction of the service.
    let wait = failure.map(|failure| match failure.requested_pushback() {
        Pushback::None => Duration::ZERO,
        Pushback::After(wait) => wait,
        Pushback::Never => Duration::MAX,
    });
    (executed != Some(Executed::No), wait)
}
