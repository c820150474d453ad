//! Counts the calls of a layer that a status page shows.
//!
//! A call only adds to counters. The page reads them from time to time, and keeps the history.

use std::num::NonZeroU16;
use std::sync::OnceLock;
use std::time::Duration;

use crate::error::Kind;
use crate::sync::atomic::{AtomicU32, Ordering};

/// The reason why a call did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reason {
    Rejected(Kind),
    /// A response that is a failure, with its HTTP status or gRPC code.
    Response(Option<NonZeroU16>),
    NoConnection,
    Error,
    Cancelled,
    Panicked,
}

/// The counters of one layer. They wrap around, so a reader takes differences.
#[derive(Debug)]
pub(crate) struct Recent {
    calls: Count,
    durations: [Count; BUCKETS],
    /// Separate from the other reasons, because a peer can send hundreds of different statuses.
    responses: Reasons<12>,
    others: Reasons<20>,
}

/// Each doubling of the duration has 2³ buckets, so the middle of a bucket is within 7 %.
const PRECISION_BITS: u32 = 3;
/// Enough for `u32::MAX` microseconds, which is 71 minutes.
const BUCKETS: usize = 240;

impl Recent {
    pub(crate) fn new() -> Self {
        Self {
            calls: Count::default(),
            durations: std::array::from_fn(|_| Count::default()),
            responses: Reasons::new(Reason::Response(None)),
            others: Reasons::new(Reason::Error),
        }
    }

    pub(crate) fn add(&self, reason: Option<Reason>, duration: Option<Duration>) {
        match reason {
            Some(reason @ Reason::Response(_)) => self.responses.add(reason),
            Some(reason) => self.others.add(reason),
            None => {}
        }
        if let Some(duration) = duration {
            self.add_duration(duration);
        }
        self.calls.add();
    }

    pub(super) fn add_duration(&self, duration: Duration) {
        if let Some(count) = self.durations.get(usize::from(Bucket::of(duration).0)) {
            count.add();
        }
    }

    pub(crate) fn calls(&self) -> u32 {
        self.calls.get()
    }

    /// Returns the counts by reason. A reason can be listed twice.
    pub(crate) fn reasons(&self) -> impl Iterator<Item = (Reason, u32)> {
        self.responses.counts().chain(self.others.counts())
    }

    pub(crate) fn durations(&self) -> impl Iterator<Item = (Bucket, u32)> {
        let counts = self.durations.iter().map(Count::get);
        (0..=u8::MAX).map(Bucket).zip(counts)
    }
}

/// A range of durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Bucket(u8);

impl Bucket {
    pub(crate) fn of(duration: Duration) -> Self {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        let shift = micros.max(1).ilog2().saturating_sub(PRECISION_BITS);
        let bucket = (shift << PRECISION_BITS).saturating_add(micros >> shift);
        Self(u8::try_from(bucket).unwrap_or(u8::MAX))
    }

    pub(crate) fn middle(self) -> Duration {
        let bucket = u64::from(self.0);
        let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
        let start = bucket.saturating_sub(shift << PRECISION_BITS) << shift;
        Duration::from_micros(start.saturating_add((1 << shift) / 2))
    }
}

/// Counts the first `N` reasons that occur. All later ones count as `rest`.
#[derive(Debug)]
struct Reasons<const N: usize> {
    first: [(OnceLock<Reason>, Count); N],
    rest: (Reason, Count),
}

impl<const N: usize> Reasons<N> {
    fn new(rest: Reason) -> Self {
        Self {
            first: std::array::from_fn(|_| Default::default()),
            rest: (rest, Count::default()),
        }
    }

    fn add(&self, reason: Reason) {
        let mut first = self.first.iter();
        let own = first.find(|(known, _)| *known.get_or_init(|| reason) == reason);
        own.map_or(&self.rest.1, |(_, count)| count).add();
    }

    fn counts(&self) -> impl Iterator<Item = (Reason, u32)> {
        let first = self.first.iter();
        let first = first.map_while(|(reason, count)| Some((*reason.get()?, count.get())));
        first.chain([(self.rest.0, self.rest.1.get())])
    }
}

/// Loom does not model it: no decision about a call depends on it.
#[derive(Debug, Default)]
struct Count(AtomicU32);

// Ordering: Relaxed suffices. A reader that sees only some of a call's updates sees the rest later.
impl Count {
    fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;

    #[test]
    fn middle_of_a_bucket_is_within_7_percent() {
        let mut micros = 1_u64;
        while u32::try_from(micros).is_ok() {
            let exact = Duration::from_micros(micros);
            let bucket = Bucket::of(exact);
            assert!(usize::from(bucket.0) < BUCKETS);
            assert!(
                bucket.middle().abs_diff(exact) <= exact * 7 / 100,
                "{exact:?}"
            );
            micros += micros.div_ceil(50);
        }
        assert_eq!(Bucket::of(Duration::ZERO).middle(), Duration::ZERO);
        assert_eq!(usize::from(Bucket::of(Duration::MAX).0), BUCKETS - 1);
    }

    #[test]
    fn rejections_are_still_counted_after_many_status_codes() {
        let recent = Recent::new();
        for status in 500..1000 {
            recent.add(Some(Reason::Response(NonZeroU16::new(status))), None);
        }
        recent.add(Some(Reason::Rejected(Kind::Timeout)), None);
        let reasons: Vec<_> = recent.reasons().collect();
        assert!(reasons.contains(&(Reason::Rejected(Kind::Timeout), 1)));
        assert!(reasons.contains(&(Reason::Response(None), 488)));
        assert_eq!(recent.calls(), 501);
    }
}
