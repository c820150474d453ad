//! Measures the calls that begin in a short time, for an adaptive limit.
//!
//! This file imports nothing from the crate; see `gradient.rs`.

use std::time::Duration;

use super::Signal;
use super::growth::CallGroup;

/// Shorter latencies are rounded up to this, because they mostly measure the scheduler.
const MIN_LATENCY: Duration = Duration::from_millis(1);
/// Each half of a window collects calls for at least this time, and until it has this many. So a
/// short pause of the service cannot fill a window, and the mean latency is accurate to about a
/// third.
const HALF_WINDOW_MIN_TIME: Duration = Duration::from_millis(125);
pub(super) const HALF_WINDOW_MIN_CALLS: u32 = 25;
/// With fewer results than this, a mean depends too much on chance.
pub(super) const MIN_RESULTS: u32 = 10;
/// One call in this many may be an outlier. A window does not wait for outliers, and fewer
/// overloads than that are not a sign of a queue.
const CALLS_PER_OUTLIER: u32 = 10;
/// A closed window waits at least this long for missing results, since some calls may never end. It
/// is twice the default timeout.
const MIN_RESULT_WAIT: Duration = Duration::from_mins(1);
/// The wait for missing results, as a multiple of the previous window's duration. So the wait
/// adapts to long calls.
const RESULT_WAIT_FACTOR: u32 = 2;
/// The standard errors on each side of a 95 % confidence interval.
const STANDARD_ERRORS: f64 = 2.0;

/// A measured call. It is small, because it is a part of the future of every call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    window: u16,
    /// In nanoseconds.
    began: u64,
    in_flight: u32,
    position: Position,
    /// True if the call may wait for the body of its request.
    pub(crate) may_upload: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// The call belongs to no window, because it began after the current window stopped accepting
    /// calls.
    Outside,
    /// One of the first [`MIN_RESULTS`] calls of the window's first half.
    Early,
    FirstHalf,
    SecondHalf,
}

impl Sample {
    /// Returns the sample of a call that belongs to no window.
    pub(crate) fn outside_any_window(now: Duration) -> Self {
        Self {
            window: 0,
            began: u64::try_from(now.as_nanos()).unwrap_or(u64::MAX),
            in_flight: 0,
            position: Position::Outside,
            may_upload: false,
        }
    }

    pub(super) const fn began(self) -> Duration {
        Duration::from_nanos(self.began)
    }

    /// Returns the duration of a call that ends at `now`, in seconds.
    pub(super) fn seconds(self, now: Duration) -> f64 {
        now.saturating_sub(self.began())
            .max(MIN_LATENCY)
            .as_secs_f64()
    }
}

/// The calls that are measured between two adjustments of the limit.
#[derive(Debug, Default)]
pub(super) struct Window {
    number: u16,
    pub(super) opened: Duration,
    /// The time at which the window stopped accepting calls.
    closed: Option<Duration>,
    /// The longest wait for results after closing. At least [`MIN_RESULT_WAIT`] applies.
    result_wait: Duration,
    calls: u32,
    calls_in_second_half: u32,
    ended: u32,
    last_end: Duration,
    successes: u32,
    overloads: u32,
    pub(super) max_in_flight: u32,
    sum_in_flight: f64,
    /// The sums of the durations of the successes, and of their square roots.
    sum_seconds: f64,
    sum_roots: f64,
    pub(super) early: CallGroup,
    pub(super) halves: [CallGroup; 2],
}

impl Window {
    /// Returns the window that follows this one.
    pub(super) fn next(&self, now: Duration) -> Self {
        // With too few results, assume that the calls needed all the time until now.
        let needed = if self.ended < MIN_RESULTS {
            now
        } else {
            self.last_end
        };
        Self {
            result_wait: needed
                .saturating_sub(self.opened)
                .saturating_mul(RESULT_WAIT_FACTOR),
            number: self.number.wrapping_add(1),
            opened: now,
            ..Self::default()
        }
    }

    /// Returns the next window, with the minimum wait for results. Unlike `next`, it does not
    /// derive that wait from this window's duration.
    pub(super) fn next_after_pause(&self, now: Duration) -> Self {
        Self {
            result_wait: Duration::ZERO,
            ..self.next(now)
        }
    }

    /// Returns true if the window is still collecting calls after `time`.
    pub(super) fn is_open_for(&self, time: Duration, now: Duration) -> bool {
        self.closed.is_none() && now.saturating_sub(self.opened) >= time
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
        self.max_in_flight = self.max_in_flight.max(in_flight);
        self.sum_in_flight += f64::from(in_flight);
        let has_lasted = |time| is_short || now.saturating_sub(self.opened) >= time;
        let is_in_second_half =
            self.calls > HALF_WINDOW_MIN_CALLS && has_lasted(HALF_WINDOW_MIN_TIME);
        let second = &mut self.calls_in_second_half;
        *second = second.saturating_add(is_in_second_half.into());
        if *second >= HALF_WINDOW_MIN_CALLS
            && has_lasted(HALF_WINDOW_MIN_TIME.saturating_add(HALF_WINDOW_MIN_TIME))
        {
            self.closed = Some(now);
        }
        Some(Sample {
            window: self.number,
            in_flight,
            position: match self.calls {
                ..=MIN_RESULTS => Position::Early,
                _ if is_in_second_half => Position::SecondHalf,
                _ => Position::FirstHalf,
            },
            ..Sample::outside_any_window(now)
        })
    }

    /// Records the end of a call, unless it belongs to an earlier window.
    pub(super) fn end(&mut self, sample: Sample, signal: Signal, now: Duration) {
        let [first, second] = &mut self.halves;
        let half = match sample.position {
            _ if sample.window != self.number => return,
            Position::Outside => return,
            Position::Early | Position::FirstHalf => first,
            Position::SecondHalf => second,
        };
        (self.ended, self.last_end) = (self.ended.saturating_add(1), now);
        match signal {
            Signal::Success => {
                let seconds = sample.seconds(now);
                self.successes = self.successes.saturating_add(1);
                self.sum_seconds += seconds;
                self.sum_roots += seconds.sqrt();
                half.add(sample.in_flight, seconds);
                if sample.position == Position::Early {
                    self.early.add(sample.in_flight, seconds);
                }
            }
            Signal::Overload => self.overloads = self.overloads.saturating_add(1),
            Signal::Other => {}
        }
    }

    /// Returns true once nine in ten calls have ended, or the wait for their results is over.
    pub(super) fn is_complete(&self, now: Duration) -> bool {
        self.closed.is_some_and(|closed| {
            self.calls.saturating_sub(self.ended) <= self.calls / CALLS_PER_OUTLIER
                || now.saturating_sub(closed) >= self.result_wait.max(MIN_RESULT_WAIT)
        })
    }

    pub(super) fn mean_in_flight(&self) -> f64 {
        self.sum_in_flight / f64::from(self.calls)
    }

    /// Returns the successes as a share of successes and overloads, or `None` if there are too few.
    pub(super) fn share_of_successes(&self) -> Option<f64> {
        let results = self.successes.saturating_add(self.overloads);
        (results >= MIN_RESULTS).then(|| f64::from(self.successes) / f64::from(results))
    }

    pub(super) const fn has_overloads(&self) -> bool {
        self.overloads >= self.calls / CALLS_PER_OUTLIER
    }

    /// Returns true if each half of the window has a successful call that took at most `seconds`.
    pub(super) fn has_calls_within(&self, seconds: f64) -> bool {
        self.halves.iter().all(|half| half.has_call_within(seconds))
    }

    /// Returns the latency of the successes in seconds as `[low, mean, high]`, with a 95 %
    /// confidence interval. It averages square roots and squares the result, so a few slow calls
    /// weigh less.
    pub(super) fn latency(&self) -> Option<[f64; 3]> {
        let count = f64::from(self.successes);
        let mean = self.sum_roots / count;
        let variance = (self.sum_seconds / count - mean * mean).max(0.0);
        let error = (STANDARD_ERRORS * (variance / count).sqrt()).min(mean);
        let roots = [mean - error, mean, mean + error];
        (self.successes >= MIN_RESULTS).then(|| roots.map(|root| root * root))
    }
}
