//! The state of each key.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::sync::{AtRest, Keyed, Lock};
use crate::telemetry::Counter;
use crate::time::{self, Instant};

use super::RateKey;
use super::ledger::Ledger;
use super::policy::{Arrivals, Decision, Limits, Payment};

/// The buckets of all keys of a layer.
#[derive(Debug)]
pub(super) struct Buckets {
    keyed: Keyed<Bucket, RateKey>,
    /// For requests without a key.
    unkeyed: Arc<Bucket>,
    without_room: Counter,
}

/// The state of one key.
#[derive(Debug)]
pub(super) struct Bucket {
    /// The clock of the arrival times.
    start: Instant,
    arrivals: Lock<Arrivals>,
    /// Only for a shared limit. It is locked before `arrivals`.
    ledger: Lock<Option<Box<Ledger>>>,
}

impl Buckets {
    pub(super) fn new(start: Instant, keys: u32, without_room: Counter) -> Self {
        Self {
            keyed: Keyed::new(capacity(keys), Bucket::new(start)),
            unkeyed: Arc::new(Bucket::new(start)),
            without_room,
        }
    }

    /// Returns the bucket of a request that arrives at `now`.
    #[inline]
    pub(super) fn get(&self, key: Option<RateKey>, now: Instant) -> Cow<'_, Arc<Bucket>> {
        let Some(key) = key else {
            return Cow::Borrowed(&self.unkeyed);
        };
        let make = || Some(Bucket::new(self.unkeyed.start));
        let Some(bucket) = self.keyed.get_at(now, &key, make) else {
            self.without_room.increment(1);
            return Cow::Borrowed(self.keyed.shared());
        };
        Cow::Owned(bucket)
    }

    /// Returns the bucket of a key without using it. A key without a bucket is like a new one.
    pub(super) fn peek(&self, key: Option<RateKey>) -> Arc<Bucket> {
        let Some(key) = key else {
            return Arc::clone(&self.unkeyed);
        };
        let new = || Arc::new(Bucket::new(self.unkeyed.start));
        self.keyed.peek(&key).unwrap_or_else(new)
    }

    /// Returns true for the bucket that all keys without room share.
    pub(super) fn is_without_room(&self, bucket: &Arc<Bucket>) -> bool {
        Arc::ptr_eq(bucket, self.keyed.shared())
    }

    pub(super) fn keys(&self) -> usize {
        self.keyed.len()
    }

    pub(super) fn are_at_rest(&self, now: Instant) -> bool {
        let known = self.keyed.all();
        let known = known.iter().map(|(_, bucket)| bucket);
        let mut all = known.chain([&self.unkeyed, self.keyed.shared()]);
        all.all(|bucket| bucket.is_at_rest(now))
    }

    pub(super) fn resize(&self, keys: u32) {
        self.keyed.resize(capacity(keys));
    }
}

fn capacity(keys: u32) -> usize {
    usize::try_from(keys).unwrap_or(usize::MAX)
}

impl Bucket {
    fn new(start: Instant) -> Self {
        Self {
            start,
            arrivals: Lock::new(Arrivals::default()),
            ledger: Lock::new(None),
        }
    }

    /// Returns the time on the clock of the arrival times.
    pub(super) fn nanos(&self, at: Instant) -> u64 {
        time::nanos(at.saturating_duration_since(self.start))
    }

    pub(super) fn admit(
        &self,
        limits: &Limits,
        cost: u32,
        now: u64,
        deadline: u64,
    ) -> (Decision, Payment) {
        let mut arrivals = self.arrivals.lock();
        let before = *arrivals;
        let admission = limits.admit(&mut arrivals, cost, now, deadline);
        let after = *arrivals;
        (admission, Payment { before, after })
    }

    /// Calls `update` with the state of a shared limit, measured in `limits`.
    pub(super) fn with_ledger<T>(
        &self,
        limits: &Limits,
        now: u64,
        update: impl FnOnce(&mut Ledger, &mut Arrivals) -> T,
    ) -> T {
        let (mut ledger, mut arrivals) = (self.ledger.lock(), self.arrivals.lock());
        let ledger = ledger.get_or_insert_with(|| Box::new(Ledger::new(*limits)));
        ledger.convert(limits, &mut arrivals, now);
        update(ledger, &mut arrivals)
    }

    pub(super) fn undo(&self, payment: Payment) {
        payment.undo(&mut self.arrivals.lock());
    }

    pub(super) fn arrivals(&self) -> Arrivals {
        *self.arrivals.lock()
    }
}

impl AtRest for Bucket {
    /// A full limit is exactly like a new one.
    const IDLE_AFTER: Duration = Duration::ZERO;

    fn is_at_rest(&self, now: Instant) -> bool {
        self.arrivals().are_over(self.nanos(now))
    }
}
