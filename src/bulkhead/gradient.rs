//! Finds the limit of an adaptive bulkhead from the durations of its calls.
//!
//! The calls that begin in a short time are a window. Once nine in ten have ended, their mean
//! duration is compared with the baseline: the duration of calls that did not queue.
//!
//! # Invariants
//! - I1: the limit changes at most once for each window, and stays within its range.
//! - I2: a call that began before the last decision is not a sample.
//! - I3: the limit does not grow while less than half of it is used.
//! - I4: the baseline grows only if fewer calls in flight were not faster, or at the minimum.
//! - I5: an overload has no duration, because a fast rejection is not a fast response.
//!
//! This file uses nothing of the crate, so that `tests/traffic/limits` can run it in a model.

use std::mem;
use std::time::Duration;

/// The limit is steady when calls take this multiple of the baseline.
const TOLERANCE: f64 = 2.5;
/// Shorter calls count with this duration, because they vary with the scheduler.
const FAST: Duration = Duration::from_millis(1);
/// A window takes calls for at least this time, and until it has this number.
const WINDOW: Duration = Duration::from_millis(250);
const CALLS: u32 = 50;
/// A window with fewer results changes nothing.
const MIN_RESULTS: u32 = 10;
/// The longest wait for the calls of a window. Some calls never end.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The limit, and the measurements from which it follows. Times count from any fixed instant.
#[derive(Debug)]
pub(super) struct Gradient {
    min: f64,
    max: f64,
    limit: f64,
    /// In seconds.
    baseline: Option<f64>,
    /// The state before the limit began to fall.
    trial: Option<Trial>,
    window: Window,
}

/// A call that belongs to a window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    window: u32,
    began: Duration,
}

/// The end of a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    Success,
    /// The call timed out, or the service rejected it because of overload.
    Overload,
    /// The call was cancelled, or failed for another reason.
    Other,
}

#[derive(Clone, Copy, Debug)]
struct Trial {
    limit: f64,
    in_flight: f64,
    latency: f64,
}

#[derive(Debug, Default)]
struct Window {
    number: u32,
    opened: Duration,
    /// The time since which the window takes no further calls.
    closed: Option<Duration>,
    calls: u32,
    ended: u32,
    successes: u32,
    overloads: u32,
    most_in_flight: u32,
    sum_in_flight: f64,
    /// The sums of the durations of the successes, and of their square roots.
    sum_seconds: f64,
    sum_roots: f64,
}

impl Gradient {
    /// Starts at `max`, so that a healthy service gets every call from the first second.
    pub(super) fn new(min: u32, max: u32) -> Self {
        Self {
            min: min.min(max).into(),
            max: max.into(),
            limit: max.into(),
            baseline: None,
            trial: None,
            window: Window::default(),
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the limit lies between two values of `u32`"
    )]
    pub(super) const fn limit(&self) -> u32 {
        self.limit as u32
    }

    /// Changes the range. A limit that is at the maximum stays there.
    pub(super) fn set_range(&mut self, min: u32, max: u32) {
        let is_at_max = self.limit >= self.max;
        (self.min, self.max) = (min.min(max).into(), max.into());
        self.set_limit(if is_at_max { self.max } else { self.limit });
    }

    /// Doubles the limit without a measurement.
    pub(super) fn widen(&mut self) {
        self.set_limit(2.0 * self.limit);
    }

    /// Adds a call to the window, unless that is closed. `in_flight` includes the call.
    pub(super) fn begin(&mut self, in_flight: u32, now: Duration) -> Option<Sample> {
        self.decide_if_complete(now);
        let window = &mut self.window;
        if window.closed.is_some() {
            return None;
        }
        window.calls = window.calls.saturating_add(1);
        window.most_in_flight = window.most_in_flight.max(in_flight);
        window.sum_in_flight += f64::from(in_flight);
        // The first window is short, so that it closes before an overload has built a long queue.
        let is_due = self.baseline.is_none() || now.saturating_sub(window.opened) >= WINDOW;
        if is_due && window.calls >= CALLS {
            window.closed = Some(now);
        }
        Some(Sample {
            window: window.number,
            began: now,
        })
    }

    /// Records the end of a call.
    pub(super) fn end(&mut self, sample: Sample, signal: Signal, now: Duration) {
        let window = &mut self.window;
        if sample.window != window.number {
            return;
        }
        window.ended = window.ended.saturating_add(1);
        match signal {
            Signal::Success => {
                let seconds = now.saturating_sub(sample.began).max(FAST).as_secs_f64();
                window.successes = window.successes.saturating_add(1);
                window.sum_seconds += seconds;
                window.sum_roots += seconds.sqrt();
            }
            Signal::Overload => window.overloads = window.overloads.saturating_add(1),
            Signal::Other => {}
        }
        self.decide_if_complete(now);
    }

    fn decide_if_complete(&mut self, now: Duration) {
        if self.window.is_complete(now) {
            let next = Window {
                number: self.window.number.wrapping_add(1),
                opened: now,
                ..Window::default()
            };
            let window = mem::replace(&mut self.window, next);
            self.decide(&window);
        }
    }

    fn decide(&mut self, window: &Window) {
        let results = window.successes.saturating_add(window.overloads);
        if results < MIN_RESULTS {
            return;
        }
        // Below 1 if most calls meet an overload. A lower threshold would let one route that hangs
        // take the permits of all others.
        let by_overloads = 2.0 * f64::from(window.successes) / f64::from(results);
        let factor = self.factor_by_latency(window).min(by_overloads).max(0.5);
        let used = f64::from(window.most_in_flight);
        if factor < 1.0 {
            self.set_limit(self.limit.min(used) * factor);
        } else {
            self.set_limit(self.limit.max(used * factor));
        }
    }

    /// Updates the baseline, and returns the factor for the limit that the durations ask for.
    fn factor_by_latency(&mut self, window: &Window) -> f64 {
        let Some([low, latency, high]) = window.latency() else {
            return 1.0;
        };
        let in_flight = window.sum_in_flight / f64::from(window.calls);
        let mut baseline = self.baseline.unwrap_or(high);
        let is_slow = low > TOLERANCE * baseline;
        let ended = self
            .trial
            .take_if(|trial| in_flight <= trial.in_flight / 2.0);
        if is_slow && in_flight <= self.min {
            // The limit cannot fall further, so this duration must be tolerated.
            baseline = high / TOLERANCE;
        } else if let Some(trial) = ended.filter(|trial| is_slow && latency >= 0.8 * trial.latency)
        {
            // Half as many calls were not faster, so the service itself has become slower.
            baseline = latency;
            self.set_limit(trial.limit);
        } else if high < baseline {
            baseline += 0.1 * (high - baseline);
        }
        self.baseline = Some(baseline);
        let tolerated = TOLERANCE * baseline;
        if low > tolerated {
            let limit = self.limit;
            self.trial.get_or_insert(Trial {
                limit,
                in_flight,
                latency,
            });
            return tolerated / low;
        }
        if high <= tolerated {
            self.trial = None;
        }
        // Without the last term, a service that is just at the tolerance would keep a low limit.
        (tolerated / latency).max(1.0) + 0.5 / in_flight.sqrt()
    }

    fn set_limit(&mut self, limit: f64) {
        self.limit = limit.clamp(self.min, self.max);
    }
}

impl Window {
    fn is_complete(&self, now: Duration) -> bool {
        self.closed.is_some_and(|closed| {
            self.calls.saturating_sub(self.ended) <= self.calls / 10
                || now.saturating_sub(closed) >= MAX_WAIT
        })
    }

    /// Returns the mean duration of the successes in seconds, between the ends of its 95 %
    /// confidence interval. It is the mean of the square roots, so a few slow calls weigh less.
    fn latency(&self) -> Option<[f64; 3]> {
        let count = f64::from(self.successes);
        let mean = self.sum_roots / count;
        let variance = (self.sum_seconds / count - mean * mean).max(0.0);
        let error = (2.0 * (variance / count).sqrt()).min(mean);
        let roots = [mean - error, mean, mean + error];
        (self.successes >= MIN_RESULTS).then(|| roots.map(|root| root * root))
    }
}
