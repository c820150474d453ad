//! The buckets of a bounded number of keys, and the choice of the key to evict.
//!
//! # Invariants
//! - T1: each key has a bucket of its own, so no key is charged for the calls of another.
//! - T2: a key is forgotten only if its limits are full again, or if the table is full.
//! - T3: a key that is near a limit stays, unless `capacity` other keys were near theirs before.
//! - T4: the table holds at most `capacity` keys and a reserve.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use super::RateKey;
use super::bucket::Bucket;
use super::policy::{Limits, Usage};

/// The number of keys that are checked for each new key. It is above one, so that capacity is freed
/// faster than new keys arrive.
const CHECKS_PER_NEW_KEY: usize = 4;
/// The smallest reserve. New keys use it if almost all others are near a limit.
const MIN_RESERVE: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Table {
    entries: HashMap<RateKey, Entry>,
    /// The keys that were near a limit at their last check: at most `capacity`.
    protected: VecDeque<RateKey>,
    /// All other keys, in the order in which they are checked.
    others: VecDeque<RateKey>,
    pub(super) capacity: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) bucket: Arc<Bucket>,
    /// False if the key found the table full, until there is free capacity or the key is protected.
    pub(super) fits: bool,
}

impl Table {
    /// Returns the entry of `key`. `make` creates its bucket if there is none. Returns `None` for a
    /// new key if the capacity is zero.
    pub(super) fn get(
        &mut self,
        key: RateKey,
        limits: &Limits,
        now: u64,
        make: impl FnOnce() -> Bucket,
    ) -> Option<Entry> {
        // Holding the clone keeps the checks below from dropping the key as unused.
        let known = self.entries.get(&key).cloned();
        if known.as_ref().is_some_and(|entry| entry.fits) {
            return known;
        }
        self.check_protected(limits, now);
        let has_candidate = self.check_others(limits, now);
        let fits = self.entries.len() < self.capacity;
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.fits |= fits;
            return Some(entry.clone());
        }
        if self.capacity == 0 {
            return None;
        }
        self.evict(has_candidate, limits, now);
        let bucket = Arc::new(make());
        let entry = Entry { bucket, fits };
        self.entries.insert(key, entry.clone());
        self.others.push_back(key);
        Some(entry)
    }

    pub(super) fn peek(&self, key: RateKey) -> Option<&Arc<Bucket>> {
        self.entries.get(&key).map(|entry| &entry.bucket)
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = &Arc<Bucket>> {
        self.entries.values().map(|entry| &entry.bucket)
    }

    /// Returns the number of keys, without those in the reserve.
    pub(super) fn len(&self) -> usize {
        self.entries.len().min(self.capacity)
    }

    /// Evicts a key if a new one does not fit, or two keys if the capacity was lowered.
    fn evict(&mut self, mut has_candidate: bool, limits: &Limits, now: u64) {
        let fewest = self.entries.len().saturating_sub(2);
        while self.others.len() >= self.capacity_for_others() && self.entries.len() > fewest {
            if has_candidate {
                self.others.pop_back().map(|key| self.entries.remove(&key));
            }
            has_candidate = !has_candidate && self.check_others(limits, now);
        }
    }

    fn capacity_for_others(&self) -> usize {
        let reserve = (self.capacity / 8).max(MIN_RESERVE);
        let unprotected = self.capacity.saturating_sub(self.protected.len());
        unprotected.max(reserve)
    }

    /// Ends the protection of a few keys, if they are no longer near a limit.
    fn check_protected(&mut self, limits: &Limits, now: u64) {
        for _ in 0..CHECKS_PER_NEW_KEY {
            let Some(key) = self.protected.pop_front() else {
                break;
            };
            let usage = self.peek(key).map(|bucket| bucket.usage(limits, now));
            if usage.is_some_and(Usage::is_near_limit) {
                self.protected.push_back(key);
            } else {
                self.others.push_front(key);
            }
        }
    }

    /// Checks a few unprotected keys: drops the unused ones, and protects those near a limit.
    /// Returns true if any checked key remains unprotected. The least used of those is then last in
    /// `others`.
    fn check_others(&mut self, limits: &Limits, now: u64) -> bool {
        let mut least: Option<(Usage, RateKey)> = None;
        for _ in 0..CHECKS_PER_NEW_KEY.min(self.others.len()) {
            let key = self.others.pop_front();
            let Some((key, entry)) = key.and_then(|key| Some((key, self.entries.get_mut(&key)?)))
            else {
                unreachable!("each key in a queue has an entry")
            };
            // A call that holds the bucket may be about to be charged. So this is read before the
            // usage.
            let is_held = Arc::strong_count(&entry.bucket) > 1;
            let usage = entry.bucket.usage(limits, now);
            if usage == Usage::NONE && !is_held {
                self.entries.remove(&key);
            } else if usage.is_near_limit() && self.protected.len() < self.capacity {
                entry.fits = true;
                self.protected.push_back(key);
            } else if least.is_some_and(|(least, _)| least <= usage) {
                self.others.push_back(key);
            } else {
                let former = least.replace((usage, key));
                self.others.extend(former.map(|(_, key)| key));
            }
        }
        self.others.extend(least.map(|(_, key)| key));
        least.is_some()
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;
    use crate::rate::policy::Decision;
    use crate::rate::{Rate, RateConfig};
    use crate::{Rng, time};

    const HOUR: u64 = 3_600_000_000_000;

    /// A table with ten units an hour for each key.
    struct Fixture {
        table: Table,
        limits: Arc<Limits>,
        now: u64,
    }

    impl Fixture {
        fn new(capacity: usize) -> Self {
            let table = Table {
                capacity,
                ..Table::default()
            };
            let limits = Arc::new(Limits::new(&RateConfig::from(Rate::per_hour(10))));
            Self {
                table,
                limits,
                now: 0,
            }
        }

        fn bucket(&mut self, key: u64) -> Arc<Bucket> {
            let make = || Bucket::new(time::now(), &self.limits);
            let key = RateKey::of(&key);
            let entry = self.table.get(key, &self.limits, self.now, make);
            entry.unwrap().bucket
        }

        fn passes(&mut self, key: u64, cost: u32) -> bool {
            let bucket = self.bucket(key);
            let (decision, _) = bucket.admit(&self.limits, cost, self.now, u64::MAX, || true);
            decision == Decision::At(self.now)
        }

        fn has(&self, key: u64) -> bool {
            self.table.peek(RateKey::of(&key)).is_some()
        }
    }

    #[test]
    fn random_keys_stay_bounded_and_limited_t1_t3_t4() {
        for seed in 0..20 {
            let rng = Rng::seeded(seed);
            let below = |end: u64| rng.bits() % end;
            let capacity = 5 + below(600);
            let mut fixture = Fixture::new(usize::try_from(capacity).unwrap());
            // The first keys use up their limit again and again.
            for key in 0..5 {
                assert!(fixture.passes(key, 10));
            }
            for key in 5..2_000 {
                fixture.now += below(HOUR / 500);
                let cost = u32::try_from(1 + below(10)).unwrap();
                assert!(fixture.passes(key, cost), "T1, seed {seed}");
                fixture.passes(key - below(key.min(300)), cost);
                assert!(fixture.has(key % 5), "T3, seed {seed}");
                fixture.passes(key % 5, 1);
                let table = &fixture.table;
                let most = table.capacity + (table.capacity / 8).max(MIN_RESERVE);
                assert!(table.entries.len() <= most, "T4, seed {seed}");
                let queued = table.protected.len() + table.others.len();
                assert_eq!(queued, table.entries.len(), "seed {seed}");
            }
        }
    }

    #[test]
    fn table_below_capacity_drops_only_unused_keys_t2() {
        let mut fixture = Fixture::new(1_000);
        let held = fixture.bucket(0);
        fixture.passes(1, 1);
        fixture.passes(2, 2);
        fixture.now = HOUR / 10;
        for key in 3..1_000 {
            fixture.passes(key, 1);
        }
        assert!(fixture.has(0) && !fixture.has(1) && (2..1_000).all(|key| fixture.has(key)));
        drop(held);
    }

    #[test]
    fn lowered_capacity_keeps_limited_keys_until_idle() {
        let mut fixture = Fixture::new(1_000);
        for key in 0..1_000 {
            fixture.passes(key, if key < 200 { 10 } else { 1 });
        }
        fixture.table.capacity = 100;
        for key in 1_000..2_000 {
            fixture.passes(key, 1);
        }
        assert!((0..200).all(|key| fixture.has(key)));
        assert!(fixture.table.entries.len() <= 200 + MIN_RESERVE);
        fixture.now = HOUR;
        for key in 2_000..2_200 {
            fixture.passes(key, 1);
        }
        assert!(fixture.table.entries.len() <= 100);
    }
}
