//! The window of ended calls: over a duration, or over a number of calls.

use std::time::Duration;

use crate::time::nanos;

pub(super) const BUCKETS_MAX: u8 = 120;
pub(super) const CALLS_MAX: u32 = 100_000;

/// The calls over which a breaker computes its ratios.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Window {
    /// The calls that ended within a duration.
    Time {
        /// The length of the window. Range: at least 1 ms. With [`Duration::MAX`], calls never
        /// expire.
        #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
        length: Duration,
        /// The number of buckets. Calls leave the window one bucket at a time. Range: 1 to 120.
        buckets: u8,
    },
    /// The last calls, however old they are. With
    /// [`forget_failures`](super::BreakerConfig::forget_failures), the window starts again when its
    /// failures expire.
    Count {
        /// The number of calls. Range: 1 to 100 000, and at least `min_calls`.
        calls: u32,
    },
}

impl Default for Window {
    fn default() -> Self {
        Self::Time {
            length: Duration::from_secs(10),
            buckets: 10,
        }
    }
}

/// The result of one call, as recorded in the window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) failed: bool,
    pub(super) slow: bool,
}

#[cfg(test)]
impl Sample {
    pub(super) const OK: Self = Self {
        failed: false,
        slow: false,
    };
    pub(super) const FAILED: Self = Self {
        failed: true,
        slow: false,
    };
}

/// The number of calls in a window, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) calls: u64,
    pub(super) failures: u64,
    pub(super) slow: u64,
}

impl Counts {
    #[inline]
    fn add(&mut self, sample: Sample) {
        self.merge(Self {
            calls: 1,
            failures: u64::from(sample.failed),
            slow: u64::from(sample.slow),
        });
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.calls = self.calls.saturating_add(other.calls);
        self.failures = self.failures.saturating_add(other.failures);
        self.slow = self.slow.saturating_add(other.slow);
    }

    fn remove(&mut self, other: Self) {
        self.calls = self.calls.saturating_sub(other.calls);
        self.failures = self.failures.saturating_sub(other.failures);
        self.slow = self.slow.saturating_sub(other.slow);
    }
}

/// Counts the calls of the current bucket and of the full buckets before it.
///
/// Times are nanoseconds since an origin that all windows of a breaker share, so their buckets
/// begin together.
#[derive(Clone, Debug)]
pub(super) struct TimeWindow {
    width: u64,
    buckets: Box<[Counts]>,
    /// The current bucket, and the time at which the next one begins.
    current: usize,
    current_ends: u64,
    total: Counts,
}

impl TimeWindow {
    pub(super) fn new(length: Duration, buckets: u8) -> Self {
        let buckets = buckets.max(1);
        let width = nanos(length).div_ceil(u64::from(buckets)).max(1);
        Self {
            width,
            buckets: vec![Counts::default(); usize::from(buckets)].into(),
            current: 0,
            current_ends: width,
            total: Counts::default(),
        }
    }

    /// Records a call that ended at `now`, or at the latest time seen if that is later.
    #[inline]
    pub(super) fn record(&mut self, now: u64, sample: Sample) {
        self.advance(now);
        if let Some(bucket) = self.buckets.get_mut(self.current) {
            bucket.add(sample);
            self.total.add(sample);
        }
    }

    pub(super) fn counts(&mut self, now: u64) -> Counts {
        self.advance(now);
        self.total
    }

    pub(super) fn clear(&mut self) {
        self.buckets.fill(Counts::default());
        self.total = Counts::default();
    }

    /// Drops the buckets that have left the window by `now`.
    fn advance(&mut self, now: u64) {
        // The current bucket has not ended.
        let Some(late) = now.checked_sub(self.current_ends) else {
            return;
        };
        let steps = late.checked_div(self.width).unwrap_or(0).saturating_add(1);
        self.current_ends = self
            .current_ends
            .saturating_add(steps.saturating_mul(self.width));
        if usize::try_from(steps).unwrap_or(usize::MAX) >= self.buckets.len() {
            self.clear();
            return;
        }
        for _ in 0..steps {
            self.current = self.current.saturating_add(1);
            if self.current >= self.buckets.len() {
                self.current = 0;
            }
            if let Some(bucket) = self.buckets.get_mut(self.current) {
                self.total.remove(std::mem::take(bucket));
            }
        }
    }
}

/// Counts the results of the last calls, in a ring with two bits per call.
#[derive(Debug)]
pub(super) struct CountWindow {
    calls: u32,
    failed: Bits,
    slow: Bits,
    next: u32,
    total: Counts,
}

impl CountWindow {
    pub(super) fn new(calls: u32) -> Self {
        let calls = calls.max(1);
        Self {
            calls,
            failed: Bits::new(calls),
            slow: Bits::new(calls),
            next: 0,
            total: Counts::default(),
        }
    }

    /// Records a call in place of the oldest one.
    pub(super) fn record(&mut self, sample: Sample) {
        let is_full = self.total.calls >= u64::from(self.calls);
        self.total.remove(Counts {
            calls: u64::from(is_full),
            failures: u64::from(self.failed.replace(self.next, sample.failed)),
            slow: u64::from(self.slow.replace(self.next, sample.slow)),
        });
        self.total.add(sample);
        self.next = self.next.saturating_add(1);
        if self.next >= self.calls {
            self.next = 0;
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.total
    }

    /// Clears the window except for the `newest` call, if any earlier call failed or was slow.
    pub(super) fn forget_failed_and_slow(&mut self, newest: Option<Sample>) {
        let mut own = Counts::default();
        newest.inspect(|sample| own.add(*sample));
        if self.total.failures > own.failures || self.total.slow > own.slow {
            self.clear();
            newest.inspect(|sample| self.record(*sample));
        }
    }

    pub(super) fn clear(&mut self) {
        self.failed.0.fill(0);
        self.slow.0.fill(0);
        self.next = 0;
        self.total = Counts::default();
    }
}

/// One bit for each index of the ring.
#[derive(Debug)]
struct Bits(Box<[u64]>);

impl Bits {
    fn new(length: u32) -> Self {
        let words = usize::try_from(length.div_ceil(u64::BITS)).unwrap_or(usize::MAX);
        Self(vec![0; words].into())
    }

    /// Sets the bit of `index` and returns the former one.
    fn replace(&mut self, index: u32, bit: bool) -> bool {
        let word = usize::try_from(index / u64::BITS).unwrap_or(usize::MAX);
        let Some(word) = self.0.get_mut(word) else {
            return false;
        };
        let mask = 1 << (index % u64::BITS);
        let was_set = *word & mask != 0;
        *word = if bit { *word | mask } else { *word & !mask };
        was_set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    /// Reference implementation that keeps every call and counts the whole list.
    struct Naive {
        width: u64,
        buckets: u64,
        calls: VecDeque<(u64, Sample)>,
        latest: u64,
    }

    impl Naive {
        fn counts(&mut self, now: u64) -> Counts {
            self.latest = self.latest.max(now);
            let bucket = self.latest / self.width;
            let mut counts = Counts::default();
            for (at, sample) in &self.calls {
                if at / self.width + self.buckets > bucket {
                    counts.add(*sample);
                }
            }
            counts
        }

        fn record(&mut self, now: u64, sample: Sample) {
            self.latest = self.latest.max(now);
            self.calls.push_back((self.latest, sample));
        }
    }

    fn step() -> impl Strategy<Value = (u64, bool, bool)> {
        let gap = prop_oneof![
            4 => 0_u64..2_000_000,
            2 => 0_u64..20_000_000,
            1 => 0_u64..1_000_000_000_000,
        ];
        (gap, any::<bool>(), any::<bool>())
    }

    proptest! {
        #[test]
        fn time_window_matches_list_of_all_calls(
            millis in 1_u64..50,
            buckets in 1_u8..=120,
            steps in proptest::collection::vec(step(), 1..300),
        ) {
            let mut window = TimeWindow::new(Duration::from_millis(millis), buckets);
            let mut naive = Naive {
                width: (millis * 1_000_000).div_ceil(u64::from(buckets)),
                buckets: u64::from(buckets),
                calls: VecDeque::new(),
                latest: 0,
            };
            let mut now = 0;
            for (gap, failed, slow) in steps {
                now += gap;
                let sample = Sample { failed, slow };
                window.record(now, sample);
                naive.record(now, sample);
                // A reader with a clock that is slightly behind sees the latest state.
                let read_at = now.saturating_sub(gap / 2);
                prop_assert_eq!(window.counts(read_at), naive.counts(read_at));
            }
            prop_assert_eq!(window.counts(u64::MAX), naive.counts(u64::MAX));
        }
    }

    #[test]
    fn call_leaves_window_with_its_bucket() {
        let mut window = TimeWindow::new(Duration::from_nanos(100), 10);
        window.record(5, Sample::FAILED);
        assert_eq!(window.counts(99).failures, 1);
        assert_eq!(window.counts(100).failures, 0);
    }

    #[test]
    fn window_of_max_duration_keeps_all_calls() {
        let mut window = TimeWindow::new(Duration::MAX, 10);
        window.record(0, Sample::FAILED);
        assert_eq!(window.counts(u64::MAX / 2).failures, 1);
        window.record(u64::MAX, Sample::FAILED);
        assert!(window.counts(u64::MAX).failures >= 1);
    }

    fn result() -> impl Strategy<Value = Sample> {
        (any::<bool>(), any::<bool>()).prop_map(|(failed, slow)| Sample { failed, slow })
    }

    proptest! {
        #[test]
        fn count_window_matches_tail_of_full_list(
            calls in prop_oneof![1_u32..40, 60_u32..70, 120_u32..300],
            results in proptest::collection::vec(result(), 0..1000),
        ) {
            let mut window = CountWindow::new(calls);
            let mut list = Vec::new();
            for sample in results {
                window.record(sample);
                list.push(sample);
                let mut tail = Counts::default();
                for sample in list.iter().rev().take(calls as usize) {
                    tail.add(*sample);
                }
                prop_assert_eq!(window.counts(), tail);
            }
        }
    }

    #[test]
    fn full_count_window_drops_its_oldest_call() {
        for many in [9, 10, 11, 100_000] {
            let mut window = CountWindow::new(10);
            window.record(Sample::FAILED);
            (0..many).for_each(|_| window.record(Sample::OK));
            let left = u64::from(many == 9);
            assert_eq!(
                (window.counts().calls, window.counts().failures),
                (10, left)
            );
            (0..5).for_each(|_| window.record(Sample::FAILED));
            assert_eq!((window.counts().calls, window.counts().failures), (10, 5));
            window.clear();
            assert_eq!(window.counts(), Counts::default());
            window.record(Sample::OK);
            assert_eq!((window.counts().calls, window.counts().failures), (1, 0));
        }
    }

    #[test]
    fn largest_count_window_uses_two_bits_per_call() {
        let mut window = CountWindow::new(100_000);
        assert_eq!(window.failed.0.len() + window.slow.0.len(), 2 * 1563);
        (0..100_000).for_each(|_| window.record(Sample::FAILED));
        assert_eq!(window.counts().failures, 100_000);
        (0..99_999).for_each(|_| window.record(Sample::OK));
        assert_eq!(window.counts().failures, 1);
        window.record(Sample::OK);
        assert_eq!(window.counts().failures, 0);
    }
}
