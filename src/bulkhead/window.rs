//! Measures the calls that begin in a short time, for an adaptive limit.
//!
//! This file uses nothing of the crate; see `gradient.rs`.

use std::time::Duration;

use super::growth::Batch;
use super::{MIN_RESULTS, Signal};

/// Shorter calls count with this duration, because they vary with the scheduler.
const FAST: Duration = Duration::from_millis(1);
/// Each half of a window takes calls for at least this time, and until it has this number.
const HALF: Duration = Duration::from_millis(125);
const HALF_CALLS: u32 = 25;
/// This number of calls at the start of a window is early.
const EARLY: u32 = 10;
/// The range of the wait for the calls of a window. Some calls never end.
const MIN_PATIENCE: Duration = Duration::from_secs(60);
const MAX_PATIENCE: Duration = Duration::from_secs(3600);

/// A measured call. It is small, because it is a part of the future of every call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    window: u16,
    /// In nanoseconds.
    began: u64,
    in_flight: u32,
    place: Place,
    /// True if the call may wait for the body of its request.
    pub(crate) may_upload: bool,
}

/// The place of a call in its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Early,
    FirstHalf,
    SecondHalf,
    /// The window was closed.
    Outside,
}

impl Sample {
    /// Returns a call that belongs to no window.
    pub(crate) fn outside(now: Duration) -> Self {
        Self {
            window: 0,
            began: u64::try_from(now.as_nanos()).unwrap_or(u64::MAX),
            in_flight: 0,
            place: Place::Outside,
            may_upload: false,
        }
    }

    pub(super) const fn began(self) -> Duration {
        Duration::from_nanos(self.began)
    }

    /// Returns the duration of a call that ends at `now`, in seconds.
    pub(super) fn seconds(self, now: Duration) -> f64 {
        now.saturating_sub(self.began()).max(FAST).as_secs_f64()
    }
}

/// The calls between two decisions.
#[derive(Debug, Default)]
pub(super) struct Window {
    number: u16,
    opened: Duration,
    /// The time since which the window takes no further calls.
    closed: Option<Duration>,
    /// The longest wait for its calls, unless that is below [`MIN_PATIENCE`].
    patience: Duration,
    pub(super) calls: u32,
    calls_in_second_half: u32,
    ended: u32,
    pub(super) successes: u32,
    pub(super) overloads: u32,
    pub(super) most_in_flight: u32,
    sum_in_flight: f64,
    /// The sums of the durations of the successes, and of their square roots.
    sum_seconds: f64,
    sum_roots: f64,
    early_successes: u32,
    sum_early_seconds: f64,
    pub(super) halves: [Batch; 2],
}

impl Window {
    /// Returns the window that follows this one.
    pub(super) fn next(&self, now: Duration) -> Self {
        let patience = match self.latency() {
            Some([_, mean, _]) => Duration::try_from_secs_f64(50.0 * mean).unwrap_or(MAX_PATIENCE),
            // Without results, the calls may take longer than the patience.
            None if self.ended < MIN_RESULTS => self.patience.max(MIN_PATIENCE).saturating_mul(4),
            None => MIN_PATIENCE,
        };
        Self {
            patience: patience.min(MAX_PATIENCE),
            number: self.number.wrapping_add(1),
            opened: now,
            ..Self::default()
        }
    }

    /// Adds a call, unless the window is closed. A short window has no minimum time.
    pub(super) fn begin(
        &mut self,
        in_flight: u32,
        is_short: bool,
        now: Duration,
    ) -> Option<Sample> {
        if self.closed.is_some() {
            return None;
        }
        self.calls = self.calls.saturating_add(1);
        self.most_in_flight = self.most_in_flight.max(in_flight);
        self.sum_in_flight += f64::from(in_flight);
        let has_lasted = |time| is_short || now.saturating_sub(self.opened) >= time;
        let is_in_second_half = self.calls > HALF_CALLS && has_lasted(HALF);
        let calls = self
            .calls_in_second_half
            .saturating_add(is_in_second_half.into());
        if calls >= HALF_CALLS && has_lasted(HALF.saturating_mul(2)) {
            self.closed = Some(now);
        }
        self.calls_in_second_half = calls;
        Some(Sample {
            window: self.number,
            in_flight,
            place: match self.calls {
                ..=EARLY => Place::Early,
                _ if is_in_second_half => Place::SecondHalf,
                _ => Place::FirstHalf,
            },
            ..Sample::outside(now)
        })
    }

    /// Records the end of a call, unless it belongs to an earlier window.
    pub(super) fn end(&mut self, sample: Sample, signal: Signal, now: Duration) {
        if sample.window != self.number || sample.place == Place::Outside {
            return;
        }
        self.ended = self.ended.saturating_add(1);
        match signal {
            Signal::Success => {
                let seconds = sample.seconds(now);
                self.successes = self.successes.saturating_add(1);
                self.sum_seconds += seconds;
                self.sum_roots += seconds.sqrt();
                let [first, second] = &mut self.halves;
                let half = if sample.place == Place::SecondHalf {
                    second
                } else {
                    first
                };
                half.add(sample.in_flight, seconds);
                if sample.place == Place::Early {
                    self.early_successes = self.early_successes.saturating_add(1);
                    self.sum_early_seconds += seconds;
                }
            }
            Signal::Overload => self.overloads = self.overloads.saturating_add(1),
            Signal::Other => {}
        }
    }

    /// Returns true once nine in ten calls have ended, or the patience has run out.
    pub(super) fn is_complete(&self, now: Duration) -> bool {
        self.closed.is_some_and(|closed| {
            self.calls.saturating_sub(self.ended) <= self.calls / 10
                || now.saturating_sub(closed) >= self.patience.max(MIN_PATIENCE)
        })
    }

    pub(super) fn mean_in_flight(&self) -> f64 {
        self.sum_in_flight / f64::from(self.calls)
    }

    /// Returns the mean duration of the early calls in seconds, if all of them have succeeded.
    pub(super) fn early_latency(&self) -> Option<f64> {
        (self.early_successes == EARLY).then(|| self.sum_early_seconds / f64::from(EARLY))
    }

    /// Returns the mean duration of the successes in seconds, between the ends of its 95 %
    /// confidence interval. It is the mean of the square roots, so a few slow calls weigh less.
    pub(super) fn latency(&self) -> Option<[f64; 3]> {
        let count = f64::from(self.successes);
        let mean = self.sum_roots / count;
        let variance = (self.sum_seconds / count - mean * mean).max(0.0);
        let error = (2.0 * (variance / count).sqrt()).min(mean);
        let roots = [mean - error, mean, mean + error];
        (self.successes >= MIN_RESULTS).then(|| roots.map(|root| root * root))
    }
}
