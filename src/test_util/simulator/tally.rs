//! Counts the events of a run.

use std::ops::AddAssign;

/// Statistics: the number of events in one or more runs. Check it: a run without faults proves
/// nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub(super) runs: u64,
    pub(super) inputs: u64,
    pub(super) sent: u64,
    pub(super) lost: u64,
    pub(super) crashes: u64,
    pub(super) torn: u64,
    pub(super) disks: u64,
    pub(super) pauses: u64,
    pub(super) cuts: u64,
}

impl Tally {
    /// Returns the number of runs.
    pub const fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the number of messages and wake-ups that machines handled.
    pub const fn inputs(&self) -> u64 {
        self.inputs
    }

    /// Returns the number of messages that were sent.
    pub const fn messages(&self) -> u64 {
        self.sent
    }

    /// Returns the number of messages that the network lost.
    pub const fn messages_lost(&self) -> u64 {
        self.lost
    }

    /// Returns the number of crashes.
    pub const fn crashes(&self) -> u64 {
        self.crashes
    }

    /// Returns the number of crashes during a write.
    pub const fn torn_writes(&self) -> u64 {
        self.torn
    }

    /// Returns the number of lost disks.
    pub const fn disks_lost(&self) -> u64 {
        self.disks
    }

    /// Returns the number of pauses.
    pub const fn pauses(&self) -> u64 {
        self.pauses
    }

    /// Returns the number of network partitions.
    pub const fn cuts(&self) -> u64 {
        self.cuts
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, one: Self) {
        let fields = [
            (&mut self.runs, one.runs),
            (&mut self.inputs, one.inputs),
            (&mut self.sent, one.sent),
            (&mut self.lost, one.lost),
            (&mut self.crashes, one.crashes),
            (&mut self.torn, one.torn),
            (&mut self.disks, one.disks),
            (&mut self.pauses, one.pauses),
            (&mut self.cuts, one.cuts),
        ];
        for (sum, more) in fields {
            add_saturating(sum, more);
        }
    }
}

pub(super) fn add_saturating(sum: &mut u64, more: u64) {
    *sum = sum.saturating_add(more);
}
