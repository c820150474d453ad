//! The model's probes and ramp.

use std::time::Duration;

use crate::Ratio;

use super::model::{Time, later};

pub(super) struct HalfOpen {
    pub(super) allowed: usize,
    pub(super) needed: usize,
    pub(super) running: Vec<Probe>,
    pub(super) hang_after: Duration,
    pub(super) successes: usize,
    pub(super) failures: usize,
    /// The time at which the next probe is due.
    pub(super) due: Time,
    /// Every call is admitted as a probe until this time.
    pub(super) unlimited_until: Time,
    /// The end of the open duration before this period.
    pub(super) open_until: Time,
}

#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) id: u64,
    pub(super) started: Time,
    blocks_until: Time,
}

impl HalfOpen {
    /// Returns true if an ordinary probe may begin. `min_idle` is `Some` in an outage.
    pub(super) fn find_slot(&mut self, min_idle: Option<Time>, now: Time) -> bool {
        let pause = now.saturating_sub(self.due);
        if min_idle.is_some_and(|min_idle| pause > min_idle.max(self.hang_after.as_nanos())) {
            self.unlimited_until = self.unlimited_until.max(now + pause);
        }
        let slots = self.allowed - self.successes - self.failures;
        let newest = &self.running[self.running.len().saturating_sub(slots)..];
        let blocking = newest.iter().filter(|probe| probe.blocks_until > now);
        now < self.unlimited_until || blocking.count() < slots
    }

    pub(super) fn begin(&mut self, id: u64, time_limit: Duration, now: Time) {
        let oldest = self.running.first().map_or(0, |probe| now - probe.started);
        let ends = later(now, time_limit);
        self.due = later(now, self.hang_after)
            .max(now + oldest / 100)
            .min(ends);
        self.running.push(Probe {
            id,
            started: now,
            blocks_until: self.due,
        });
    }
}

/// The time in which a circuit goes back and forth between open and half-open.
#[derive(Clone, Copy)]
pub(super) struct Probing {
    pub(super) since: u64,
    pub(super) late_successes: usize,
    pub(super) outage_since: Option<Time>,
}

pub(super) struct Ramp {
    pub(super) from: Time,
    pub(super) length: Time,
    pub(super) floor: Ratio,
    pub(super) credit: u128,
}

impl Ramp {
    pub(super) fn admit(&mut self, now: Time) -> bool {
        let floor = u128::from(self.floor.millionths());
        self.credit += floor + (1_000_000 - floor) * (now - self.from) / self.length;
        let rest = self.credit.checked_sub(1_000_000);
        self.credit = rest.unwrap_or(self.credit);
        rest.is_some()
    }
}
