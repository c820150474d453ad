//! Finds the limit of an adaptive bulkhead from the durations of its calls.
//!
//! The calls that begin in a short time are a window. Once nine in ten have ended, their mean
//! duration is compared with the baseline: the duration of calls that did not queue.
//!
//! A lower limit rejects calls, so slow calls lower it only with a sign of a queue. Without one,
//! they may be a new mix of calls. While the limit rejects calls, it is enough that all are slow.
//!
//! If fewer calls in flight are not faster, the service has become slower, or other clients keep
//! its queue full. One client cannot see which. So the duration is only excused, until it grows.
//! All clients see that growth and lower their limits together, which empties a shared queue.
//!
//! # Invariants
//! - I1: the limit changes at most once for each window, and stays within its range.
//! - I2: a call that began before the last decision is not a sample.
//! - I3: the limit does not grow while less than half of it is used, until it returns to its
//!   maximum after [`CALM`] windows.
//! - I4: the baseline grows only after [`LASTING`] consecutive windows above the tolerance,
//!   and after a test with a lower limit.
//! - I5: an overload has no duration, because a fast rejection is not a fast response.
//! - I6: an upload that times out is no overload if a later call got its response without delay.
//!
//! This file and its modules use nothing of the crate, so that `tests/traffic/limits` can run them
//! in a model. The paths of the modules are explicit for the same reason.

#[path = "growth.rs"]
mod growth;
#[path = "window.rs"]
mod window;

use std::mem;
use std::time::Duration;

use growth::Growth;
pub(super) use window::Sample;
use window::Window;

/// The limit is steady when calls take this multiple of the baseline.
const TOLERANCE: f64 = 2.5;
/// Two durations differ if one is more than this multiple of the other.
const MARGIN: f64 = 1.1;
/// The number of slow windows after which the service itself must have become slower.
const LASTING: u32 = 150;
/// A call that takes less than this share of the usual duration has not waited in a queue.
const UNDELAYED: f64 = 0.05;
/// After this number of windows below the limit, it returns to its maximum. Longer calls then find
/// room.
const CALM: u32 = 20;
/// The number of calls that pays for one call that a test without a sign of a queue may reject.
const TEST_PRICE: f64 = 400.0;
/// A window with fewer results changes nothing.
const MIN_RESULTS: u32 = 10;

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
    growth: Growth,
    /// The number of consecutive windows in which the calls stayed below the limit.
    calm: u32,
    /// True from a fall of the limit until its reason has passed.
    is_limiting: bool,
    /// True if the calls have reached the maximum, or most have met an overload. The service may
    /// then have a queue that its fast calls do not use.
    was_exhausted: bool,
    /// The number of calls since the limit last began to fall.
    untested_calls: u32,
    /// The start of the last call that succeeded within the tolerance.
    last_undelayed: Duration,
    window: Window,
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
            growth: Growth::at_start(),
            calm: 0,
            is_limiting: false,
            was_exhausted: false,
            untested_calls: 0,
            last_undelayed: Duration::ZERO,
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
        self.untested_calls = self.untested_calls.saturating_add(1);
        // The first window is short, so that it closes before an overload has built a long queue.
        self.window.begin(in_flight, self.baseline.is_none(), now)
    }

    /// Records the end of a call.
    pub(super) fn end(&mut self, sample: Sample, signal: Signal, now: Duration) {
        let signal = match signal {
            Signal::Success
                if self
                    .baseline
                    .is_none_or(|it| sample.seconds(now) <= TOLERANCE * it) =>
            {
                self.last_undelayed = self.last_undelayed.max(sample.began());
                signal
            }
            // A queue would have delayed the later call too. So the upload waited for its client.
            Signal::Overload if sample.may_upload && self.last_undelayed > sample.began() => {
                Signal::Other
            }
            _ => signal,
        };
        self.window.end(sample, signal, now);
        self.decide_if_complete(now);
    }

    fn decide_if_complete(&mut self, now: Duration) {
        if self.window.is_complete(now) {
            let next = self.window.next(now);
            let window = mem::replace(&mut self.window, next);
            self.decide(&window);
        }
    }

    fn decide(&mut self, window: &Window) {
        let results = window.successes.saturating_add(window.overloads);
        if results < MIN_RESULTS {
            return;
        }
        self.record_use(window);
        // Below 1 if most calls meet an overload. A lower threshold would let one route that hangs
        // take the permits of all others.
        let by_overloads = 2.0 * f64::from(window.successes) / f64::from(results);
        let factor = self.factor_by_latency(window).min(by_overloads).max(0.5);
        let used = f64::from(window.most_in_flight);
        if factor < 1.0 {
            (self.calm, self.is_limiting) = (0, true);
            self.set_limit(self.limit.min(used) * factor);
        } else {
            self.set_limit(self.limit.max(used * factor));
        }
    }

    /// Records how much of the limit a window has used.
    fn record_use(&mut self, window: &Window) {
        let was_full = window.most_in_flight >= self.limit();
        self.calm = if was_full {
            0
        } else {
            self.calm.saturating_add(1)
        };
        if self.calm == CALM {
            (self.limit, self.trial, self.is_limiting) = (self.max, None, false);
        }
        if self.limit >= self.max {
            self.was_exhausted = was_full;
        }
        self.was_exhausted |= window.overloads > window.successes;
        for half in &window.halves {
            self.growth.record(half);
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
        let in_flight = window.mean_in_flight();
        let has_fast_calls = window
            .halves
            .iter()
            .all(|half| half.has_call_within(UNDELAYED * latency));
        if is_slow && has_fast_calls && !self.was_exhausted {
            (self.trial, self.is_limiting) = (None, false);
            return 2.0;
        }
        if !self.is_limiting {
            self.trial = None;
            if !is_slow || !self.suspects_queue(window, tolerated, low) {
                return 2.0;
            }
            (self.growth, self.untested_calls) = (Growth::default(), 0);
            self.excused
                .take_if(|old| self.limit >= self.max && low <= MARGIN * *old);
        }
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

    /// Returns true if the slow calls of a window are worth a test with a lower limit.
    fn suspects_queue(&self, window: &Window, tolerated: f64, latency: f64) -> bool {
        if self.growth.shows_queue() || self.was_exhausted {
            return true;
        }
        if window
            .halves
            .iter()
            .any(|half| half.has_call_within(tolerated))
        {
            return false;
        }
        // A queue stops growing if its calls time out, or if each caller waits for its last call.
        let price = TEST_PRICE * (1.5 * window.mean_in_flight() + 50.0);
        let is_due = match self.excused {
            Some(excused) => latency > MARGIN * excused,
            None => f64::from(self.untested_calls) >= price,
        };
        is_due || window.overloads >= window.calls / 10
    }

    /// Records the duration of a window, and returns the new baseline.
    fn update_baseline(&mut self, latency: f64) -> f64 {
        let mut baseline = approach(self.baseline.unwrap_or(latency), latency);
        let (windows, shortest) = self.slow_run.unwrap_or((0, latency));
        let is_tested = self.is_limiting || self.excused.is_some();
        let is_slow = is_tested && latency > MARGIN * TOLERANCE * baseline;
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
