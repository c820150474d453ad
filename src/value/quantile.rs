//! Quantiles of recent durations, in fixed memory.

use std::mem;
use std::time::Duration;

use crate::value::Ratio;

/// Each doubling of the duration has 2⁴ buckets, so a quantile is at most a sixteenth too long.
const PRECISION_BITS: u32 = 4;
/// Enough for `u32::MAX` microseconds, which is 71 minutes.
const BUCKETS: usize = 464;

/// A histogram of the durations of two windows: the current one and the one before it.
#[derive(Debug)]
pub(crate) struct Quantiles {
    /// The counts of each bucket: of the current window, and of the previous one.
    buckets: Box<[[u32; 2]; BUCKETS]>,
    current: u32,
    previous: u32,
}

impl Quantiles {
    pub(crate) fn new() -> Self {
        Self {
            buckets: Box::new([[0; 2]; BUCKETS]),
            current: 0,
            previous: 0,
        }
    }

    /// Adds a duration to the current window. A window that is full is rotated first.
    pub(crate) fn record(&mut self, duration: Duration) {
        if self.current == u32::MAX {
            self.rotate();
        }
        if let Some([count, _]) = self.buckets.get_mut(bucket_of(duration)) {
            *count = count.saturating_add(1);
            self.current = self.current.saturating_add(1);
        }
    }

    /// Starts a new window, and forgets the previous one.
    pub(crate) fn rotate(&mut self) {
        self.previous = mem::take(&mut self.current);
        for [current, previous] in &mut self.buckets {
            *previous = mem::take(current);
        }
    }

    /// Returns the number of durations in the current window.
    pub(crate) const fn in_window(&self) -> u32 {
        self.current
    }

    /// Returns the number of durations in both windows.
    pub(crate) fn count(&self) -> u64 {
        u64::from(self.current).saturating_add(self.previous.into())
    }

    /// Returns an upper quantile: at most `share` of the recorded durations are this long or
    /// longer. Returns `None` if nothing was recorded, or if the quantile is too long for the
    /// histogram.
    pub(crate) fn upper_quantile(&self, share: Ratio) -> Option<Duration> {
        let allowed = share.of(self.count());
        let mut longer = 0_u64;
        let bucket = self.buckets.iter().rposition(|&[current, previous]| {
            longer = longer.saturating_add(u64::from(current).saturating_add(previous.into()));
            longer > allowed
        })?;
        let next = bucket.saturating_add(1);
        (next < BUCKETS).then(|| start_of(next))
    }
}

fn bucket_of(duration: Duration) -> usize {
    let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
    let shift = micros.max(1).ilog2().saturating_sub(PRECISION_BITS);
    (shift << PRECISION_BITS).saturating_add(micros >> shift) as usize
}

fn start_of(bucket: usize) -> Duration {
    let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
    Duration::from_micros((bucket.saturating_sub(shift << PRECISION_BITS) as u64) << shift)
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;
    use crate::value::Rng;

    const MICRO: Duration = Duration::from_micros(1);

    #[test]
    fn quantile_is_at_most_a_sixteenth_too_long() {
        for seed in 0..32 {
            let (rng, mut quantiles) = (Rng::seeded(seed), Quantiles::new());
            let random_duration = |_| rng.duration(Duration::ZERO..=MICRO * (1 << seed));
            let mut all: Vec<_> = (0..1000).map(random_duration).collect();
            for duration in &all {
                quantiles.record(*duration);
            }
            all.sort_unstable();
            for percent in [0, 1, 5, 50, 99] {
                let exact = all[999 - 10 * usize::from(percent)];
                let found = quantiles
                    .upper_quantile(Ratio::hundredths(percent))
                    .unwrap();
                let is_near = exact < found && found <= exact * 17 / 16 + MICRO;
                assert!(is_near, "seed {seed}: {found:?} for {exact:?}");
            }
        }
    }

    #[test]
    fn durations_are_forgotten_after_two_windows() {
        let mut quantiles = Quantiles::new();
        quantiles.record(Duration::ZERO);
        quantiles.rotate();
        assert_eq!(quantiles.upper_quantile(Ratio::ZERO), Some(MICRO));
        quantiles.rotate();
        assert_eq!(quantiles.upper_quantile(Ratio::ZERO), None);
    }

    #[test]
    fn longest_duration_is_counted_but_is_not_a_quantile() {
        let mut quantiles = Quantiles::new();
        quantiles.record(Duration::MAX);
        assert_eq!(quantiles.count(), 1);
        assert_eq!(quantiles.upper_quantile(Ratio::ZERO), None);
    }
}
