//! Probes that still run after their half-open state has failed.
//!
//! A failure is often quicker than a success. If it voided the running probes, a service with slow
//! calls and a few quick failures would never get its circuit closed.

use crate::time::Instant;

use super::half_open::{ProbeId, Running};
use super::state::Epoch;

/// Limits the list, because a probe without a lease may never end.
const PROBES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct LateProbes {
    running: Vec<(Epoch, Running)>,
    successes: u8,
}

impl LateProbes {
    /// Keeps the running probes of a half-open state that has failed.
    pub(super) fn keep(
        &mut self,
        epoch: Epoch,
        probes: impl Iterator<Item = Running>,
        now: Instant,
    ) {
        self.running.retain(|(_, probe)| probe.age(now).is_some());
        self.running.extend(probes.map(|probe| (epoch, probe)));
        self.running.truncate(PROBES_MAX);
    }

    /// Ends a probe. Returns true if it was kept and is within its lease.
    pub(super) fn end(&mut self, epoch: Epoch, id: ProbeId, now: Instant) -> bool {
        let is_it = |kept: &(Epoch, Running)| kept.0 == epoch && kept.1.id == id;
        let index = self.running.iter().position(is_it);
        let ended = index.map(|index| self.running.swap_remove(index));
        ended.is_some_and(|(_, probe)| probe.age(now).is_some())
    }

    /// Counts a success, and returns the number of successes so far.
    pub(super) const fn count_success(&mut self) -> u8 {
        self.successes = self.successes.saturating_add(1);
        self.successes
    }

    pub(super) fn running(&self) -> impl Iterator<Item = Running> {
        self.running.iter().map(|(_, probe)| *probe)
    }
}
