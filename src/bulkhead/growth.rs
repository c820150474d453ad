//! Detects a queue inside the service from the latencies of calls, without rejecting any call.
//!
//! Higher latency alone proves nothing, because the mix of requests may have changed. But a queue
//! delays every call, even the fastest one, and it grows together with the calls in flight. A new
//! mix leaves the fastest call as it was, or changes it in one step.
//!
//! This file imports nothing from the crate; see `gradient.rs`.

use super::window::MIN_RESULTS;

/// Behind a long queue, even the fastest call takes more than this share of the mean latency.
const QUEUED_LATENCY_SHARE: f64 = 0.3;
/// The lowest latency of a group of calls varies by chance, by this share of its distance from the
/// mean.
const NOISE_SHARE: f64 = 0.25;
/// Smaller relative changes of the lowest latency, or of the calls in flight, are ignored.
const MIN_CHANGE: f64 = 0.05;
/// The lowest latency must rise this often to show a queue. A new mix of requests causes only one
/// rise.
const LATENCY_RISES_FOR_QUEUE: u32 = 2;
/// The count of rises in the lowest latency is reset after this many groups of calls without a
/// change. Otherwise separate changes of the request mix would add up.
const STABLE_GROUPS_BEFORE_RESET: u32 = 6;

/// The successful calls in one part of a window. Durations are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallGroup {
    successes: u32,
    sum_in_flight: f64,
    sum_seconds: f64,
    fastest: Option<f64>,
}

/// Counts the recent rises of the lowest latency.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The group of calls with which new groups are compared. It is replaced when the lowest
    /// latency rises or falls, and after [`STABLE_GROUPS_BEFORE_RESET`] groups without a change.
    reference: Option<GroupStats>,
    rises: u32,
    /// The number of groups of calls since `reference` was replaced.
    groups_since_reference: u32,
    /// True if even the fastest call of the last group took more than [`QUEUED_LATENCY_SHARE`] of
    /// the mean latency.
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
        self.are_all_delayed = new.fastest > QUEUED_LATENCY_SHARE * new.mean;
        self.groups_since_reference = self.groups_since_reference.saturating_add(1);
        let noise = NOISE_SHARE * (new.mean - new.fastest) + MIN_CHANGE * new.fastest;
        let has_risen = new.fastest > old.fastest + noise;
        if has_risen
            || new.fastest < old.fastest - noise
            || self.groups_since_reference >= STABLE_GROUPS_BEFORE_RESET
        {
            let has_load_risen = new.in_flight > (1.0 + MIN_CHANGE) * old.in_flight;
            self.rises = match has_risen {
                true if has_load_risen => self.rises.saturating_add(1),
                _ if self.groups_since_reference >= STABLE_GROUPS_BEFORE_RESET => 0,
                true => self.rises,
                false => self.rises.saturating_sub(1),
            };
            (self.reference, self.groups_since_reference) = (Some(new), 0);
        }
    }

    /// Assumes that the lowest latency has risen often enough to show a queue. This is for a queue
    /// that grew too early to be measured over several groups of calls.
    pub(super) const fn assume_rises(&mut self) {
        self.rises = LATENCY_RISES_FOR_QUEUE;
    }

    pub(super) const fn shows_queue(&self) -> bool {
        self.rises >= LATENCY_RISES_FOR_QUEUE && self.are_all_delayed
    }
}
