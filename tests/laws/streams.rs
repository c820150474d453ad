//! Independent random sequences of one seed.

use crate::rng::SplitMix;

/// The purpose of a sequence. Each has its own, so that other settings meet the same traffic.
#[derive(Clone, Copy)]
pub(crate) enum Stream {
    Settings,
    Changes,
    Neighbours,
    Callers,
    Periods,
    Results,
    Workers,
    LongFaults,
}

impl Stream {
    pub(crate) fn of(self, seed: u64) -> SplitMix {
        self.at(seed, 0)
    }

    /// Returns the sequence for one of many items, such as one period.
    pub(crate) fn at(self, seed: u64, item: u64) -> SplitMix {
        SplitMix::of([seed, self as u64, item])
    }
}
