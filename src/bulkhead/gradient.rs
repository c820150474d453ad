//! Finds the limit of an adaptive bulkhead from the durations of its calls.
//!
//! The calls that begin in a short time are a window. Once nine in ten have ended, their mean
//! duration is compared with the baseline: the duration of calls that did not queue.
//!
//! If fewer calls in flight are not faster, the service has become slower, or other clients keep
//! its queue full. One client cannot see which. So the duration is only excused, until it grows.
//! All clients see that growth and lower their limits together, which empties a shared queue.
//!
//! # Invariants
//! - I1: the limit changes at most once for each window, and stays within its range.
//! - I2: a call that began before the last decision is not a sample.
//! - I3: the limit does not grow while less than half of it is used.
//! - I4: the baseline grows only after [`LASTING`] consecutive windows above the tolerance.
//! - I5: an overload has no duration, because a fast rejection is not a fast response.
//!
//! This file uses nothing of the crate, so that `tests/traffic/limits` can run it in a model.

use std::mem;
use std::time::Duration;

/// The limit is steady when calls take this multiple of the baseline.
const TOLERANCE: f64 = 2.5;
/// Two durations differ if one is more than this multiple of the other.
const MARGIN: f64 = 1.1;
/// The number of slow windows after which the service itself must have become slower.
const LASTING: u32 = 150;
/// Shorter calls count with this duration, because they vary with the scheduler.
const FAST: Duration = Duration::from_millis(1);
/// A window takes calls for at least this time, and until it has this number.
const WINDOW: Duration = Duration::from_millis(250);
const CALLS: u32 = 50;
/// This number of calls at the start of a window is early.
const EARLY: u32 = 10;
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
    /// In seconds, as all durations that are an `f64`.
    baseline: Option<f64>,
    /// A duration above the tolerance that a lower limit did not shorten.
    excused: Option<f64>,
    /// The number of consecutive slow windows, and the shortest of their durations.
    slow_run: Option<(u32, f64)>,
    /// The state before the limit began to fall.
    trial: Option<Trial>,
    window: Window,
}

/// A call that belongs to a window.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    window: u32,
    began: Duration,
    is_early: bool,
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
    early_successes: u32,
    sum_early_seconds: f64,
}

impl Gradient {
    /// Starts at `max`, so that a healthy service gets every call from the first second.
    pub(super) fn new(min: u32, max: u32) -> Self {
        Self {
            min: min.min(max).into(),
            max: max.into(),
            limit: max.into(),
            baseline: None,
            excused: None,
            slow_run: None,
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
            is_early: window.calls <= EARLY,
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
                if sample.is_early {
                    window.early_successes = window.early_successes.saturating_add(1);
                    window.sum_early_seconds += seconds;
                }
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

    /// Returns the factor for the limit that the durations ask for.
    fn factor_by_latency(&mut self, window: &Window) -> f64 {
        let Some([low, latency, high]) = window.latency() else {
            return 1.0;
        };
        // If the queue already grew during the first window, only its early calls are normal.
        self.baseline = self
            .baseline
            .or(window.early_latency().filter(|early| low > 1.5 * early));
        let tolerated = TOLERANCE * self.update_baseline(high);
        let is_slow = low > tolerated;
        let in_flight = window.sum_in_flight / f64::from(window.calls);
        let outgrown = self.excused.take_if(|excused| low > MARGIN * *excused);
        if let Some(excused) = outgrown.filter(|_| is_slow) {
            self.trial = Some(Trial {
                limit: self.limit * excused / low,
                in_flight,
                latency: excused,
            });
            return 0.5;
        }
        let ended = self
            .trial
            .take_if(|trial| in_flight <= 0.65 * trial.in_flight);
        if let Some(trial) = ended.filter(|trial| latency >= 0.8 * trial.latency) {
            // A third fewer calls were not faster.
            self.excused = Some(high);
            self.set_limit(trial.limit);
        } else if is_slow && in_flight <= self.min {
            self.excused.get_or_insert(high);
        }
        // An old excuse must not cover the next overload.
        self.excused = self.excused.map(|excused| approach(excused, high));
        if is_slow && self.excused.is_none() {
            let limit = self.limit;
            self.trial.get_or_insert(Trial {
                limit,
                in_flight,
                latency,
            });
            return tolerated / low;
        }
        if high <= tolerated || self.excused.is_some() {
            self.trial = None;
        }
        // Without the last term, a service that is just at the tolerance would keep a low limit.
        (tolerated / latency).max(1.0) + 0.5 / in_flight.sqrt()
    }

    /// Records the duration of a window, and returns the new baseline.
    fn update_baseline(&mut self, latency: f64) -> f64 {
        let mut baseline = approach(self.baseline.unwrap_or(latency), latency);
        let (windows, shortest) = self.slow_run.unwrap_or((0, latency));
        let is_slow = latency > MARGIN * TOLERANCE * baseline;
        self.slow_run = is_slow.then(|| (windows.saturating_add(1), shortest.min(latency)));
        if let Some((_, shortest)) = self.slow_run.take_if(|(windows, _)| *windows >= LASTING) {
            // Even the shortest duration may include a queue, so it gets a smaller tolerance.
            baseline = 0.6 * shortest;
            self.excused = None;
        }
        *self.baseline.insert(baseline)
    }

    fn set_limit(&mut self, limit: f64) {
        self.limit = limit.clamp(self.min, self.max);
    }
}

/// Moves a duration a tenth of the way to a shorter one.
fn approach(old: f64, new: f64) -> f64 {
    old + 0.1 * (new - old).min(0.0)
}

impl Window {
    fn is_complete(&self, now: Duration) -> bool {
        self.closed.is_some_and(|closed| {
            self.calls.saturating_sub(self.ended) <= self.calls / 10
                || now.saturating_sub(closed) >= MAX_WAIT
        })
    }

    /// Returns the mean duration of the early calls in seconds, if all of them have succeeded.
    fn early_latency(&self) -> Option<f64> {
        (self.early_successes == EARLY).then(|| self.sum_early_seconds / f64::from(EARLY))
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
