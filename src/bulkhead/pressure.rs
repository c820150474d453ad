//! Decides how long the limit of an adaptive bulkhead remembers an overload.
//!
//! A service is under pressure if a call meets an overload, or if calls are delayed while the limit
//! is reached. Reaching the limit is not enough, because even a harmless burst reaches a limit that
//! is too low.
//!
//! This file imports nothing from the crate; see `gradient.rs`.

use std::time::Duration;

/// An overload is remembered for these times after the start and after the end of the call that
/// showed it. Both are copies of the constants in `failure_history.rs`.
pub(super) const OVERLOAD_TTL_FROM_CALL_START: Duration = Duration::from_secs(55);
const OVERLOAD_TTL_FROM_CALL_END: Duration = Duration::from_secs(25);

/// Calls count as delayed above this multiple of the baseline latency. While the limit holds back
/// an overload, calls take about 2.5 times the baseline, so this ratio must be lower.
const DELAY_RATIO: f64 = 2.0;
/// If the load is 10 % above capacity, a limit that has just grown is reached again within this
/// multiple of a call's latency.
const LATENCIES_TO_REACH_LIMIT: f64 = 20.0;
/// The weight of one success in the moving mean of the latency.
const SMOOTHING_WEIGHT: f64 = 0.1;

/// The latest signs of overload. Points in time are durations since any fixed instant.
#[derive(Debug, Default)]
pub(super) struct Pressure {
    /// The time at which the last sign of overload expires, or `None` if there has been none.
    expires: Option<Duration>,
    /// The last time at which the limit was reached or lowered.
    last_full: Option<Duration>,
    /// The moving mean of the square roots of the durations of successes, in seconds.
    mean_sqrt_latency: f64,
}

impl Pressure {
    /// Returns true if the limit should be reset. A limit that is in constant use is kept, because
    /// with long calls it can take minutes until the service queues again. `is_busy` is true if
    /// over a quarter of the limit is used.
    pub(super) fn has_expired(&self, is_busy: bool, now: Duration) -> bool {
        let refill_seconds = (LATENCIES_TO_REACH_LIMIT * self.mean_sqrt_latency.powi(2))
            .max(OVERLOAD_TTL_FROM_CALL_END.as_secs_f64());
        let is_recent = |full| now.saturating_sub(full).as_secs_f64() < refill_seconds;
        let is_in_use = is_busy && self.last_full.is_some_and(is_recent);
        !is_in_use && self.expires.is_some_and(|expires| expires <= now)
    }

    pub(super) const fn record_full(&mut self, now: Duration) {
        self.last_full = Some(now);
    }

    /// Records that the window which opened at `began` has lowered the limit.
    pub(super) fn record_decrease(&mut self, began: Duration, now: Duration) {
        self.record_full(now);
        self.expires = self
            .expires
            .max(Some(began.saturating_add(OVERLOAD_TTL_FROM_CALL_START)));
    }

    pub(super) fn record_overload(&mut self, began: Duration, now: Duration) {
        let expires = began
            .saturating_add(OVERLOAD_TTL_FROM_CALL_START)
            .max(now.saturating_add(OVERLOAD_TTL_FROM_CALL_END));
        self.expires = self.expires.max(Some(expires));
    }

    /// Records a success. The baseline is in seconds.
    pub(super) fn record_success(&mut self, began: Duration, baseline: Option<f64>, now: Duration) {
        let root = now.saturating_sub(began).as_secs_f64().sqrt();
        self.mean_sqrt_latency += SMOOTHING_WEIGHT * (root - self.mean_sqrt_latency);
        let shortest_root = self.mean_sqrt_latency.min(root);
        let is_delayed = baseline.is_some_and(|it| shortest_root.powi(2) > DELAY_RATIO * it);
        if is_delayed && self.last_full >= Some(began) {
            self.record_overload(began, now);
        }
    }
}
