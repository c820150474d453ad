//! Finds the signs of a queue in the durations of calls, without rejecting any call.
//!
//! A longer duration alone proves nothing: the mix of calls may have changed. But a queue delays
//! every call, also the fastest one, and it grows together with the calls in flight. A new mix
//! leaves the fastest call as it was, or changes it in one step.
//!
//! This file uses nothing of the crate; see `gradient.rs`.

use super::window::MIN_RESULTS;

/// In a long queue, even the fastest call takes this share of the mean duration.
const DELAYED: f64 = 0.3;
/// The fastest of a few calls varies by chance, by this share of their mean duration less its own.
const NOISE: f64 = 0.25;
/// A smaller relative change of the fastest call, or of the calls in flight, is none.
const LEAST_CHANGE: f64 = 0.05;
/// The number of rises that shows a queue. A new mix of calls causes one.
const RISES: u32 = 2;
/// The rises are forgotten after this number of batches without one. Otherwise the changes of a mix
/// would add up.
const QUIET: u32 = 6;

/// The successes among calls that began one after the other. Durations are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Batch {
    successes: u32,
    sum_in_flight: f64,
    sum_seconds: f64,
    fastest: Option<f64>,
}

/// The recent rises of the fastest call.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The batch at the last rise or fall.
    anchor: Option<Point>,
    rises: u32,
    /// The number of batches since the anchor.
    quiet: u32,
    /// True if the fastest call of the last batch was [`DELAYED`].
    delays_all: bool,
}

#[derive(Clone, Copy, Debug)]
struct Point {
    in_flight: f64,
    fastest: f64,
    mean: f64,
}

impl Batch {
    pub(super) fn add(&mut self, in_flight: u32, seconds: f64) {
        self.successes = self.successes.saturating_add(1);
        self.sum_in_flight += f64::from(in_flight);
        self.sum_seconds += seconds;
        self.fastest = Some(self.fastest.unwrap_or(seconds).min(seconds));
    }

    pub(super) fn has_call_within(&self, seconds: f64) -> bool {
        self.fastest.is_some_and(|fastest| fastest <= seconds)
    }

    /// Returns the mean duration, unless there are too few successes.
    pub(super) fn mean(&self) -> Option<f64> {
        self.point().map(|point| point.mean)
    }

    fn point(&self) -> Option<Point> {
        let count = f64::from(self.successes);
        Some(Point {
            in_flight: self.sum_in_flight / count,
            fastest: self.fastest.filter(|_| self.successes >= MIN_RESULTS)?,
            mean: self.sum_seconds / count,
        })
    }
}

impl Growth {
    pub(super) fn record(&mut self, batch: &Batch) {
        let Some(new) = batch.point() else {
            return;
        };
        let old = *self.anchor.get_or_insert(new);
        self.delays_all = new.fastest > DELAYED * new.mean;
        self.quiet = self.quiet.saturating_add(1);
        let noise = NOISE * (new.mean - new.fastest) + LEAST_CHANGE * new.fastest;
        let has_risen = new.fastest > old.fastest + noise;
        if has_risen || new.fastest < old.fastest - noise || self.quiet >= QUIET {
            let follows_load = new.in_flight > (1.0 + LEAST_CHANGE) * old.in_flight;
            self.rises = match has_risen {
                true if follows_load => self.rises.saturating_add(1),
                _ if self.quiet >= QUIET => 0,
                true => self.rises,
                false => self.rises.saturating_sub(1),
            };
            (self.anchor, self.quiet) = (Some(new), 0);
        }
    }

    /// Counts the rises of a queue that grew before it could be seen in several batches.
    pub(super) const fn assume_rises(&mut self) {
        self.rises = RISES;
    }

    pub(super) const fn shows_queue(&self) -> bool {
        self.rises >= RISES && self.delays_all
    }
}
