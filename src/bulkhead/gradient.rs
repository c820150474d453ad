//! Finds the limit of an adaptive bulkhead from the latencies of its calls.
//!
//! A *window* is a group of calls that begin within a short time. Once nine in ten have ended,
//! their mean latency is compared with the *baseline*: the latency of calls that did not queue.
//!
//! A lower limit rejects calls. So slow calls lower it only if there is a sign of a queue inside
//! the service. Otherwise the mix of requests may just have changed. Each decrease for slow calls
//! is an *experiment*: with fewer calls in flight, the calls must become faster.
//!
//! If they do not, either the service has become slower, or other clients keep its queue full. A
//! single client cannot tell which. So it accepts the higher latency, but only until the latency
//! grows again. All clients see that growth and lower their limits together, which empties a shared
//! queue.
//!
//! # Invariants
//! - I1: the limit changes at most once for each window, and stays within its range.
//! - I2: a call that began before the last decision does not count for the next one.
//! - I3: the limit does not grow while less than half of it is used, until it returns to its
//!   maximum after [`WINDOWS_BEFORE_LIMIT_RESET`] windows.
//! - I4: the baseline grows only after [`SLOW_WINDOWS_BEFORE_NEW_BASELINE`] consecutive slow
//!   windows, which began with an experiment.
//! - I5: an overload result does not count toward the latency, because a fast rejection is not a
//!   fast response.
//! - I6: an upload that times out is not an overload if a later call got its response without
//!   delay.
//! - I7: once the last overload has expired (see `pressure.rs`), the limit and all measurements are
//!   reset.
//!
//! This file and its modules import nothing from the crate, so that `tests/traffic/limits` can run
//! them in a simulation. The paths of the modules are explicit for the same reason.

#[path = "growth.rs"]
mod growth;
#[path = "pressure.rs"]
mod pressure;
#[path = "window.rs"]
mod window;

use std::mem;
use std::time::Duration;

use growth::Growth;
use pressure::{OVERLOAD_TTL_FROM_CALL_START, Pressure};
pub(super) use window::Sample;
use window::{HALF_WINDOW_MIN_CALLS, Window};

/// The limit settles where calls take this multiple of the baseline. With a value of 2, the
/// service's queue is so short that it sometimes runs empty and leaves workers idle.
const TARGET_LATENCY_RATIO: f64 = 2.5;
/// The limit changes by at most this factor in one window, like TCP's congestion window.
const MAX_STEP: f64 = 2.0;
/// Two mean latencies count as different if one exceeds this multiple of the other.
const SIGNIFICANT_RATIO: f64 = 1.1;
/// At startup, assume a queue if latency in the first window exceeds this multiple of the first ten
/// calls' latency.
const STARTUP_QUEUE_RATIO: f64 = 1.5;
/// An experiment with a lower limit ends when the calls in flight have fallen to this share of
/// their earlier number. If calls were queueing, they are clearly faster by then.
const EXPERIMENT_END_SHARE: f64 = 0.65;
/// The number of calls between two experiments with a lower limit, as a multiple of the calls in
/// flight. It applies if nothing suggests a queue. Experiments then reject under 1 % of all calls.
const CALLS_PER_EXPERIMENT: f64 = 600.0;
/// A stable limit grows by this share of its square root per window, half as much as in Netflix's
/// algorithm. Otherwise a service whose latency is just at [`TARGET_LATENCY_RATIO`] would keep a
/// low limit.
const SLOW_GROWTH_SHARE: f64 = 0.5;
/// The smoothing weight of a new, lower latency in the baseline or the accepted latency. One
/// measurement window that is fast by chance must not set the baseline.
const SMOOTHING_WEIGHT: f64 = 0.1;
/// A call that takes less than this share of the mean latency has not waited in a queue.
const UNQUEUED_LATENCY_SHARE: f64 = 0.05;
/// The limit returns to its maximum after this many consecutive windows in which it was not
/// reached. That leaves enough permits if calls become longer.
const WINDOWS_BEFORE_LIMIT_RESET: u32 = 20;
/// After this many consecutive slow windows, the service itself must have become slower, so the
/// baseline is replaced. Clients that share a queue would have emptied it sooner.
const SLOW_WINDOWS_BEFORE_NEW_BASELINE: u32 = 150;
/// The new baseline is this share of the lowest latency in the slow windows. It is below 1, because
/// that latency may include queueing.
const NEW_BASELINE_RATIO: f64 = 0.6;

/// The adaptive limit, and the measurements that determine it. Points in time are durations since
/// any fixed instant.
#[derive(Debug)]
pub(super) struct Gradient {
    min: f64,
    max: f64,
    limit: f64,
    state: State,
    /// The latency without queueing. Every latency of type `f64` is in seconds.
    baseline: Option<f64>,
    growth: Growth,
    /// The number of consecutive slow windows, and their lowest latency.
    slow_streak: Option<(u32, f64)>,
    /// The number of consecutive windows in which the calls stayed below the limit.
    windows_below_limit: u32,
    /// True if the calls in flight have reached the maximum limit, or a tenth of a window's calls
    /// met an overload. The service may then have a queue that its fast calls bypass.
    was_saturated: bool,
    /// The number of calls since the last experiment with a lower limit.
    calls_since_experiment: u32,
    /// The latest start time of a call that succeeded within [`TARGET_LATENCY_RATIO`] times the
    /// baseline.
    last_fast_start: Duration,
    pressure: Pressure,
    window: Window,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// There is no sign of a queue. The limit grows quickly.
    NoQueue,
    /// The limit is being lowered, to see whether the calls become faster.
    Experimenting(Experiment),
    /// The limit keeps the service's queue short, and grows slowly.
    Limiting,
    /// A lower limit did not reduce the latency, or the calls in flight are already at or below the
    /// minimum limit. So the latency in this variant is accepted for now. The limit grows slowly.
    Accepting(f64),
}

/// The values from before the limit was lowered to test whether calls become faster.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Experiment {
    limit: f64,
    in_flight: f64,
    latency: f64,
}

/// The outcome of a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    Success,
    /// The call timed out, or the service rejected it because of overload.
    Overload,
    /// The call was cancelled, or failed for another reason.
    Other,
}

impl Gradient {
    /// Starts at `max`, so that a healthy service gets every call from the first second.
    pub(super) fn new(min: u32, max: u32) -> Self {
        Self::starting_with(Window::default(), min.min(max).into(), max.into())
    }

    fn starting_with(window: Window, min: f64, max: f64) -> Self {
        Self {
            min,
            max,
            limit: max,
            state: State::NoQueue,
            baseline: None,
            growth: Growth::default(),
            slow_streak: None,
            windows_below_limit: 0,
            was_saturated: false,
            calls_since_experiment: 0,
            last_fast_start: Duration::ZERO,
            pressure: Pressure::default(),
            window,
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
    pub(super) fn double_limit(&mut self) {
        self.set_limit(MAX_STEP * self.limit);
    }

    /// Adds a call to the current measurement window, unless that takes no more calls. `in_flight`
    /// includes the call.
    pub(super) fn begin(&mut self, in_flight: u32, now: Duration) -> Option<Sample> {
        self.decide_if_complete(now);
        let is_busy = in_flight > self.limit().div_ceil(4);
        if self.pressure.has_expired(is_busy, now) {
            *self = Self::starting_with(self.window.next_after_pause(now), self.min, self.max);
        } else if in_flight <= 1 && self.window.is_open_for(OVERLOAD_TTL_FROM_CALL_START, now) {
            // The traffic is too light to need a limit. Discard the window, so that its old results
            // do not affect the next burst.
            self.window = self.window.next_after_pause(now);
        }
        if in_flight >= self.limit() {
            self.pressure.record_full(now);
        }
        self.calls_since_experiment = self.calls_since_experiment.saturating_add(1);
        // The first window is short, so that it closes before an overload has built a long queue.
        self.window.begin(in_flight, self.baseline.is_none(), now)
    }

    /// Records the end of a call.
    pub(super) fn end(&mut self, sample: Sample, signal: Signal, now: Duration) {
        let tolerated = TARGET_LATENCY_RATIO * self.baseline.unwrap_or(f64::MAX);
        let signal = match signal {
            Signal::Success if sample.seconds(now) <= tolerated => {
                self.last_fast_start = self.last_fast_start.max(sample.began());
                signal
            }
            // A call that began later was fast, and a queue would have delayed it too. So the cause
            // was a slow upload, not the service.
            Signal::Overload if sample.may_upload && self.last_fast_start > sample.began() => {
                Signal::Other
            }
            _ => signal,
        };
        self.window.end(sample, signal, now);
        self.decide_if_complete(now);
        match signal {
            Signal::Success => (self.pressure).record_success(sample.began(), self.baseline, now),
            Signal::Overload => self.pressure.record_overload(sample.began(), now),
            Signal::Other => {}
        }
    }

    fn decide_if_complete(&mut self, now: Duration) {
        if self.window.is_complete(now) {
            let next = self.window.next(now);
            let window = mem::replace(&mut self.window, next);
            self.decide(&window, now);
        }
    }

    fn decide(&mut self, window: &Window, now: Duration) {
        let Some(share) = window.share_of_successes() else {
            return;
        };
        self.record_use(window);
        let by_latency = window
            .latency()
            .map_or(1.0, |it| self.update_state(window, it));
        // Overloads lower the limit only if they hit most calls. Otherwise one route that hangs
        // would reduce the permits of all other routes.
        let factor = by_latency.min(MAX_STEP * share).max(1.0 / MAX_STEP);
        let used = f64::from(window.max_in_flight);
        if factor >= 1.0 {
            return self.set_limit(self.limit.max(used * factor));
        }
        self.set_limit(self.limit.min(used) * factor);
        self.pressure.record_decrease(window.opened, now);
        self.windows_below_limit = 0;
        if self.state == State::NoQueue {
            self.state = State::Limiting;
        }
    }

    /// Records how much of the limit a window has used.
    fn record_use(&mut self, window: &Window) {
        let was_full = window.max_in_flight >= self.limit();
        self.windows_below_limit = if was_full {
            0
        } else {
            self.windows_below_limit.saturating_add(1)
        };
        if self.windows_below_limit >= WINDOWS_BEFORE_LIMIT_RESET {
            self.limit = self.max;
            if !matches!(self.state, State::Accepting(_)) {
                self.state = State::NoQueue;
            }
        }
        if self.limit >= self.max {
            self.was_saturated = was_full;
        }
        self.was_saturated |= window.has_overloads();
        for half in &window.halves {
            self.growth.record(half);
        }
    }

    /// Moves to the next state, based on the window's latency and its confidence interval. Returns
    /// the factor by which the limit should change.
    fn update_state(&mut self, window: &Window, [low, latency, high]: [f64; 3]) -> f64 {
        if self.baseline.is_none() {
            // If the process starts during an overload, only its first calls have not queued.
            self.baseline = window
                .early
                .mean()
                .filter(|it| low > STARTUP_QUEUE_RATIO * it);
            if self.baseline.is_some() {
                self.growth.assume_rises();
            }
        }
        let tolerated = TARGET_LATENCY_RATIO * self.update_baseline(high);
        let (is_slow, in_flight) = (low > tolerated, window.mean_in_flight());
        let experimenting = |limit, latency| {
            State::Experimenting(Experiment {
                limit,
                in_flight,
                latency,
            })
        };
        let is_finished =
            |experiment: Experiment| in_flight <= EXPERIMENT_END_SHARE * experiment.in_flight;
        let has_no_queue =
            window.has_calls_within(UNQUEUED_LATENCY_SHARE * latency) && !self.was_saturated;
        self.state = match self.state {
            _ if is_slow && has_no_queue => State::NoQueue,
            State::NoQueue if !is_slow || !self.suspects_queue(window, tolerated) => State::NoQueue,
            State::Accepting(accepted) if is_slow && low > SIGNIFICANT_RATIO * accepted => {
                self.state = experimenting(self.limit * accepted / low, accepted);
                return 1.0 / MAX_STEP;
            }
            // Let the accepted latency fall with the measured one, so that it cannot hide the next
            // overload.
            State::Accepting(accepted) if accepted > tolerated => {
                State::Accepting(decay_toward(accepted, high))
            }
            State::Experimenting(experiment)
                if is_finished(experiment) && SIGNIFICANT_RATIO * latency >= experiment.latency =>
            {
                self.set_limit(experiment.limit);
                State::Accepting(high)
            }
            _ if is_slow && in_flight <= self.min => State::Accepting(high),
            State::Experimenting(experiment) if is_slow && !is_finished(experiment) => self.state,
            _ if is_slow => experimenting(self.limit, latency),
            _ => State::Limiting,
        };
        match self.state {
            State::NoQueue => MAX_STEP,
            State::Experimenting(_) => {
                (self.growth, self.calls_since_experiment) = (Growth::default(), 0);
                tolerated / low
            }
            _ => (tolerated / latency).max(1.0) + SLOW_GROWTH_SHARE / in_flight.sqrt(),
        }
    }

    /// Returns true if the slow calls of a window justify an experiment with a lower limit.
    fn suspects_queue(&self, window: &Window, tolerated: f64) -> bool {
        // If each caller waits for its previous call, a queue has a constant length and shows no
        // growth. Only an occasional experiment can find it.
        let required_calls =
            CALLS_PER_EXPERIMENT * (window.mean_in_flight() + f64::from(HALF_WINDOW_MIN_CALLS));
        let has_enough_calls = f64::from(self.calls_since_experiment) >= required_calls;
        let are_all_slow = !window.halves.iter().any(|it| it.has_call_within(tolerated));
        self.growth.shows_queue() || self.was_saturated || (has_enough_calls && are_all_slow)
    }

    /// Records the latency of a window, and returns the new baseline.
    fn update_baseline(&mut self, latency: f64) -> f64 {
        let mut baseline = decay_toward(self.baseline.unwrap_or(latency), latency);
        let has_experimented = self.state != State::NoQueue || self.slow_streak.is_some();
        let is_slow =
            has_experimented && latency > SIGNIFICANT_RATIO * TARGET_LATENCY_RATIO * baseline;
        let (windows, shortest) = self.slow_streak.unwrap_or((0, latency));
        self.slow_streak = is_slow.then(|| (windows.saturating_add(1), shortest.min(latency)));
        if let Some((_, shortest)) = self
            .slow_streak
            .take_if(|(windows, _)| *windows >= SLOW_WINDOWS_BEFORE_NEW_BASELINE)
        {
            baseline = NEW_BASELINE_RATIO * shortest;
        }
        *self.baseline.insert(baseline)
    }

    fn set_limit(&mut self, limit: f64) {
        self.limit = limit.clamp(self.min, self.max);
    }
}

/// Moves `old` toward `new` by [`SMOOTHING_WEIGHT`] of their difference, if `new` is lower.
/// Otherwise returns `old`.
fn decay_toward(old: f64, new: f64) -> f64 {
    old + SMOOTHING_WEIGHT * (new - old).min(0.0)
}
