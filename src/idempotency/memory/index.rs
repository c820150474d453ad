//! Indexes the keys of a shard by expiry, and by the order in which they were finished.
//!
//! # Invariants
//! - I1: a key that expires is in `expiries` once, at its expiry or earlier. A key that never
//!   expires is not.
//! - I2: a finished key is in `records` if its record takes space, and otherwise in `empty`. Other
//!   keys are in neither.
//!
//! So no index entry outlives its key, and an operation takes logarithmic time.

use std::collections::{BTreeMap, BTreeSet};

use crate::idempotency::StoreKey;
use crate::idempotency::policy::{Entry, Footprint};
use crate::time::{self, Instant};

#[derive(Debug, Default)]
pub(super) struct Index {
    expiries: BTreeSet<(Instant, StoreKey)>,
    /// Caches the first entry of `expiries`, because every operation reads it.
    earliest_expiry: Option<Instant>,
    /// Finished keys that free memory when they are demoted to tombstones, by finish order.
    records: BTreeMap<u64, StoreKey>,
    /// Tombstones, and empty records such as those of acknowledged messages.
    empty: BTreeMap<u64, StoreKey>,
    tombstones: usize,
    last_finish_order: u64,
}

/// The position of a key in the index.
#[derive(Debug, Default)]
pub(super) struct IndexPosition {
    expiry: Option<Instant>,
    finish_order: u64,
}

impl Index {
    /// Updates the index after a change of `entry`. `before` is the entry's `footprint()` from
    /// before the change.
    pub(super) fn update(
        &mut self,
        key: StoreKey,
        position: &mut IndexPosition,
        before: Footprint,
        entry: &Entry,
    ) {
        let after = entry.footprint();
        self.update_expiry(key, position, entry.expires());
        if before != after {
            self.remove(position, before);
            self.insert(key, position, before, after);
        }
    }

    /// Updates the expiry. If the expiry was postponed, the key keeps its earlier index entry, and
    /// is checked again when [`pop_due`](Self::pop_due) returns it. So renewals cost nothing here.
    fn update_expiry(
        &mut self,
        key: StoreKey,
        position: &mut IndexPosition,
        expires: Option<Instant>,
    ) {
        let is_indexed = match (position.expiry, expires) {
            (Some(indexed), Some(expires)) => indexed <= expires,
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if is_indexed {
            return;
        }
        if let Some(indexed) = position.expiry.take() {
            self.expiries.remove(&(indexed, key));
            if self.earliest_expiry == Some(indexed) {
                self.refresh_earliest_expiry();
            }
        }
        if let Some(expires) = expires {
            self.expiries.insert((expires, key));
            self.earliest_expiry = time::sooner(self.earliest_expiry, Some(expires));
            position.expiry = Some(expires);
        }
    }

    fn refresh_earliest_expiry(&mut self) {
        self.earliest_expiry = self.expiries.first().map(|(at, _)| *at);
    }

    fn remove(&mut self, position: &IndexPosition, before: Footprint) {
        match before {
            Footprint::Record(1..) => self.records.remove(&position.finish_order),
            Footprint::Record(0) | Footprint::Tombstone => {
                self.empty.remove(&position.finish_order)
            }
            Footprint::Nothing | Footprint::Claim => None,
        };
        if before == Footprint::Tombstone {
            self.tombstones = self.tombstones.saturating_sub(1);
        }
    }

    fn insert(
        &mut self,
        key: StoreKey,
        position: &mut IndexPosition,
        before: Footprint,
        after: Footprint,
    ) {
        let is_done = |footprint| matches!(footprint, Footprint::Record(_) | Footprint::Tombstone);
        // A key whose record becomes a tombstone keeps its position in the finish order.
        if is_done(after) && !is_done(before) {
            self.last_finish_order = self.last_finish_order.saturating_add(1);
            position.finish_order = self.last_finish_order;
        }
        match after {
            Footprint::Record(1..) => self.records.insert(position.finish_order, key),
            Footprint::Record(0) | Footprint::Tombstone => {
                self.empty.insert(position.finish_order, key)
            }
            Footprint::Nothing | Footprint::Claim => None,
        };
        if after == Footprint::Tombstone {
            self.tombstones = self.tombstones.saturating_add(1);
        }
    }

    /// Removes and returns the next key whose indexed expiry is at or before `now`. The caller must
    /// then call [`IndexPosition::clear_expiry`].
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<StoreKey> {
        self.earliest_expiry.filter(|at| *at <= now)?;
        let due = self.expiries.pop_first().map(|(_, key)| key);
        self.refresh_earliest_expiry();
        due
    }

    /// Returns the oldest key whose record takes space.
    pub(super) fn oldest_record(&self) -> Option<StoreKey> {
        self.records.first_key_value().map(|(_, key)| *key)
    }

    /// Returns the key that was finished first, with or without a record.
    pub(super) fn oldest_done(&self) -> Option<StoreKey> {
        let fronts = [&self.records, &self.empty].map(BTreeMap::first_key_value);
        let oldest = fronts
            .into_iter()
            .flatten()
            .min_by_key(|(finish_order, _)| **finish_order);
        oldest.map(|(_, key)| *key)
    }

    /// Returns the number of finished keys.
    pub(super) fn finished_count(&self) -> usize {
        self.records.len().saturating_add(self.empty.len())
    }

    pub(super) const fn tombstones(&self) -> usize {
        self.tombstones
    }
}

impl IndexPosition {
    pub(super) fn clear_expiry(&mut self) {
        self.expiry = None;
    }
}

#[cfg(test)]
impl Index {
    /// Checks that exactly `keys` are in the index, each at its correct position (I1, I2).
    pub(super) fn audit<'a>(
        &self,
        keys: impl Iterator<Item = (&'a StoreKey, &'a Entry, &'a IndexPosition)>,
    ) {
        let (mut expiries, mut done, mut tombstones) = (0, 0, 0);
        for (key, entry, position) in keys {
            match (position.expiry, entry.expires()) {
                (None, None) => {}
                (Some(indexed), Some(end)) => {
                    assert!(indexed <= end, "found too late");
                    assert!(self.expiries.contains(&(indexed, *key)));
                    expiries += 1;
                }
                other => panic!("marked and due: {other:?}"),
            }
            match entry.footprint() {
                Footprint::Record(1..) => {
                    assert_eq!(self.records.get(&position.finish_order), Some(key));
                }
                Footprint::Record(0) | Footprint::Tombstone => {
                    assert_eq!(self.empty.get(&position.finish_order), Some(key));
                }
                Footprint::Claim => continue,
                Footprint::Nothing => panic!("nothing is kept"),
            }
            done += 1;
            tombstones += usize::from(entry.footprint() == Footprint::Tombstone);
        }
        assert_eq!(expiries, self.expiries.len(), "expiries of no key");
        let first = self.expiries.first().map(|(at, _)| *at);
        assert_eq!(self.earliest_expiry, first, "the soonest expiry");
        assert_eq!(
            (done, tombstones),
            (self.finished_count(), self.tombstones())
        );
    }
}
