//! The model's way back to a closed circuit: probes, and the ramp.

use std::time::Duration;

use crate::Ratio;

use super::model::Time;

pub(super) struct HalfOpen {
    pub(super) allowed: usize,
    pub(super) needed: usize,
    /// For each probe: its id, the end of its blocking time, and the end of its lease.
    pub(super) live: Vec<(u64, Time, Time)>,
    pub(super) hang_after: Duration,
    pub(super) successes: usize,
    pub(super) failures: usize,
}

impl HalfOpen {
    /// Returns the number of probes that block others.
    pub(super) fn taken(&self, now: Time) -> usize {
        let fresh = self.live.iter().filter(|(_, until, _)| *until > now);
        fresh.count() + self.successes + self.failures
    }
}

/// The probes of half-open states that have failed.
#[derive(Default)]
pub(super) struct Late {
    pub(super) live: Vec<(u64, Time, Time)>,
    pub(super) successes: usize,
}

impl Late {
    /// Ends a probe. Returns true if it counts as a success.
    pub(super) fn end(&mut self, id: u64, is_good: bool, now: Time) -> bool {
        let counts = is_good && self.live.iter().any(|it| it.0 == id && it.2 > now);
        self.live.retain(|it| it.0 != id);
        self.successes += usize::from(counts);
        counts
    }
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
