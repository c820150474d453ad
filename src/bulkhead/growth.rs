//! Finds the signs of a queue in the durations of calls, without rejecting any call.
//!
//! A longer duration alone proves nothing: the mix of calls may have changed. But a queue delays
//! every call, also the fastest one, and it grows together with the calls in flight. A new mix
//! leaves the fastest call as it was, or changes it in one step.
//!
//! This file uses nothing of the crate; see `gradient.rs`.

use super::window::MIN_RESULTS;

/// In a long queue, even the fastest call takes this share of the mean duration.
const QUEUED_SHARE: f64 = 0.3;
/// The fastest of a few calls varies by chance, by this share of their mean duration less its own.
const NOISE_SHARE: f64 = 0.25;
/// A smaller relative change of the fastest call, or of the calls in flight, is none.
const MIN_CHANGE: f64 = 0.05;
/// The number of rises that shows a queue. A new mix of calls causes one.
const RISES_FOR_QUEUE: u32 = 2;
/// The rises are forgotten after this number of batches without one. Otherwise the changes of a mix
/// would add up.
const GROUPS_TO_RESET: u32 = 6;

/// The successes among calls that began one after the other. Durations are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallGroup {
    successes: u32,
    sum_in_flight: f64,
    sum_seconds: f64,
    fastest: Option<f64>,
}

/// The recent rises of the fastest call.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The batch at the last rise or fall.
    reference: Option<GroupStats>,
    rises: u32,
    /// The number of batches since the anchor.
    groups_since_reference: u32,
    /// True if the fastest call of the last batch was [`QUEUED_SHARE`].
    are_all_delayed: bool,
}

#[derive(Clone, Copy, Debug)]
struct GroupStats {
    in_flight: f64,
    fastest: f64,
    mean: f64,
}

impl CallGroup {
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
        self.stats().map(|stats| stats.mean)
    }

    fn stats(&self) -> Option<GroupStats> {
        let count = f64::from(self.successes);
        Some(GroupStats {
            in_flight: self.sum_in_flight / count,
            fastest: self.fastest.filter(|_| self.successes >= MIN_RESULTS)?,
            mean: self.sum_seconds / count,
        })
    }
}

impl Growth {
    pub(super) fn record(&mut self, group: &CallGroup) {
        let Some(new) = group.stats() else {
            return;
        };
        let old = *self.reference.get_or_insert(new);
        self.are_all_delayed = new.fastest > QUEUED_SHARE * new.mean;
        self.groups_since_reference = self.groups_since_reference.saturating_add(1);
        let noise = NOISE_SHARE * (new.mean - new.fastest) + MIN_CHANGE * new.fastest;
        let has_risen = new.fastest > old.fastest + noise;
        if has_risen
            || new.fastest < old.fastest - noise
            || self.groups_since_reference >= GROUPS_TO_RESET
        {
            let has_load_risen = new.in_flight > (1.0 + MIN_CHANGE) * old.in_flight;
            self.rises = match has_risen {
                true if has_load_risen => self.rises.saturating_add(1),
                _ if self.groups_since_reference >= GROUPS_TO_RESET => 0,
                true => self.rises,
                false => self.rises.saturating_sub(1),
            };
            (self.reference, self.groups_since_reference) = (Some(new), 0);
        }
    }

    /// Counts the rises of a queue that grew before it could be seen in several batches.
    pub(super) const fn assume_rises(&mut self) {
        self.rises = RISES_FOR_QUEUE;
    }

    pub(super) const fn shows_queue(&self) -> bool {
        self.rises >= RISES_FOR_QUEUE && self.are_all_delayed
    }
}
