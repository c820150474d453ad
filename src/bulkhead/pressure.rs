//! Decides how long the limit of an adaptive bulkhead remembers an overload.
//!
//! A service is under pressure if a call meets an overload, or if calls are delayed while the limit
//! is reached. Reaching the limit is not enough: each burst reaches a limit that is too low.
//!
//! This file uses nothing of the crate; see `gradient.rs`.

use std::time::Duration;

/// Pressure counts for these times from the start of its call, and from its end. They are those of
/// `failure_history.rs`.
pub(super) const TTL_FROM_START: Duration = Duration::from_secs(55);
const TTL_FROM_END: Duration = Duration::from_secs(25);

/// Calls are delayed if they take this multiple of the baseline. Behind a limit that is needed,
/// they take about 2.5 times as long.
const DELAY_RATIO: f64 = 2.0;
/// In an overload of a tenth, a limit that has just grown is reached again after this many calls
/// one after the other.
const LATENCIES_TO_REFILL: f64 = 20.0;
/// The weight of one success in the recent duration.
const SMOOTHING_WEIGHT: f64 = 0.1;

/// Times count from any fixed instant.
#[derive(Debug, Default)]
pub(super) struct Pressure {
    /// `None` if there is nothing to forget.
    expires: Option<Duration>,
    /// The last time at which the limit was reached or lowered.
    last_full: Option<Duration>,
    /// The moving mean of the square roots of the durations of successes, in seconds.
    mean_sqrt_latency: f64,
}

impl Pressure {
    /// A limit that is in constant use is kept. With long calls, it takes minutes to grow back into
    /// the queue. `is_busy` is true if over a quarter of it is used.
    pub(super) fn has_expired(&self, is_busy: bool, now: Duration) -> bool {
        let refill_seconds =
            (LATENCIES_TO_REFILL * self.mean_sqrt_latency.powi(2)).max(TTL_FROM_END.as_secs_f64());
        let is_recent = |full| now.saturating_sub(full).as_secs_f64() < refill_seconds;
        let is_in_use = is_busy && self.last_full.is_some_and(is_recent);
        !is_in_use && self.expires.is_some_and(|expires| expires <= now)
    }

    pub(super) const fn record_full(&mut self, now: Duration) {
        self.last_full = Some(now);
    }

    /// Records that the calls since `began` have lowered the limit.
    pub(super) fn record_decrease(&mut self, began: Duration, now: Duration) {
        self.record_full(now);
        self.expires = self.expires.max(Some(began.saturating_add(TTL_FROM_START)));
    }

    pub(super) fn record_overload(&mut self, began: Duration, now: Duration) {
        let expires = began
            .saturating_add(TTL_FROM_START)
            .max(now.saturating_add(TTL_FROM_END));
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
