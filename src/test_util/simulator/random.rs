//! Random values for the simulator.

use std::time::Duration;

use crate::Ratio;
use crate::value::Rng;

#[derive(Clone, Debug)]
pub(super) struct Random(pub(super) Rng);

impl Random {
    /// Returns a random number from 0 to `end - 1`. Returns 0 if `end` is 0.
    pub(super) fn below(&self, end: u64) -> u64 {
        let scaled = u128::from(self.0.bits()).saturating_mul(u128::from(end)) >> 64_u32;
        u64::try_from(scaled).unwrap_or(0)
    }

    pub(super) fn index(&self, end: usize) -> usize {
        let end = u64::try_from(end).unwrap_or(u64::MAX);
        usize::try_from(self.below(end)).unwrap_or(0)
    }

    /// Returns true with the probability `share`. Uses no random number if `share` is zero.
    pub(super) fn chance(&self, share: Ratio) -> bool {
        share != Ratio::ZERO && self.below(1_000_000) < u64::from(share.millionths())
    }

    /// Returns a random time of at least 1 ns, and at most `max`, in nanoseconds.
    pub(super) fn up_to(&self, max: Duration) -> u64 {
        self.below(nanos(max)).saturating_add(1)
    }

    pub(super) fn one_of<T: Copy, const N: usize>(&self, all: [T; N], otherwise: T) -> T {
        all.get(self.index(N)).copied().unwrap_or(otherwise)
    }
}

/// Converts to nanoseconds. Saturates after 584 years, which the simulator treats as no limit.
pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
