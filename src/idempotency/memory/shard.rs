//! One shard of the memory store: a subset of the keys, behind one lock.

use std::collections::HashMap;
use std::collections::hash_map;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::idempotency::policy::{Entry, Footprint};
use crate::idempotency::{Claim, Claimed, Fenced, StoreKey, Stored};
use crate::time::Instant;

use super::capacity::{Operation, Usage};
use super::hash::KeyHashBuilder;
use super::index::{Index, IndexPosition};

/// Each time a shard has run this many operations, expired keys are swept from another shard.
const OTHER_SHARD_SWEEP_INTERVAL: usize = 8;

/// A map shrinks if it uses less than an eighth of its capacity and the capacity is larger than
/// this.
const SHRINK_MIN_CAPACITY: usize = 64;

#[derive(Debug)]
pub(super) struct Shard {
    entries: HashMap<StoreKey, IndexedEntry, KeyHashBuilder>,
    index: Index,
    /// The notifiers of the keys that duplicates wait for.
    notifiers: HashMap<StoreKey, Arc<Notify>, KeyHashBuilder>,
    operations: usize,
}

#[derive(Debug, Default)]
struct IndexedEntry {
    entry: Entry,
    position: IndexPosition,
}

impl Shard {
    pub(super) fn new(hash_builder: KeyHashBuilder) -> Self {
        Self {
            entries: HashMap::with_hasher(hash_builder.clone()),
            index: Index::default(),
            notifiers: HashMap::with_hasher(hash_builder),
            operations: 0,
        }
    }

    /// Tries to claim a key. Returns `None` if the key is new and the store has no capacity for it.
    pub(super) fn claim(
        &mut self,
        claim: &Claim,
        now: Instant,
        operation: &mut Operation<'_>,
    ) -> Option<Claimed> {
        if let Some(indexed) = self.entries.get(&claim.key) {
            // Fast path: most duplicate requests do not change the entry.
            if let Some(replay) = indexed.entry.replay(claim, now) {
                return Some(replay);
            }
            let known = self.change(&claim.key, now, operation, |entry| entry.claim(claim, now));
            if known.is_some() {
                return known;
            }
        }
        self.add(claim.key, operation, 0, |entry| entry.claim(claim, now))
    }

    pub(super) fn renew(
        &mut self,
        claim: &Claim,
        now: Instant,
        operation: &mut Operation<'_>,
    ) -> Fenced {
        let known = self.change(&claim.key, now, operation, |entry| entry.renew(claim, now));
        known.unwrap_or(Fenced::Gone)
    }

    /// Finishes a claim with its result. Returns `None` if the store has no capacity for the
    /// result, or for a new key.
    pub(super) fn finish(
        &mut self,
        claim: &Claim,
        result: &Stored,
        now: Instant,
        operation: &mut Operation<'_>,
    ) -> Option<Fenced> {
        let record = match result {
            Stored::Record(record) => record.len(),
            Stored::Tombstone(_) => 0,
        };
        let finish = |entry: &mut Entry| entry.finish(claim, result.clone(), now);
        let Some(indexed) = self.entries.get(&claim.key) else {
            return self.add(claim.key, operation, record, finish);
        };
        if indexed.entry.has_expired(now) {
            self.change(&claim.key, now, operation, |_| ());
            return self.add(claim.key, operation, record, finish);
        }
        // A finish that stores nothing needs no capacity, and must not turn another key's record
        // into a tombstone.
        if indexed.entry.noop_finish_response(claim).is_none()
            && !operation.take(Usage::record(record))
        {
            return None;
        }
        self.change(&claim.key, now, operation, finish)
    }

    pub(super) fn release(
        &mut self,
        claim: &Claim,
        now: Instant,
        operation: &mut Operation<'_>,
    ) -> Fenced {
        let known = self.change(&claim.key, now, operation, |entry| {
            entry.release(claim, now)
        });
        known.unwrap_or(Fenced::Gone)
    }

    /// Forgets a key, and returns true if it was known.
    pub(super) fn purge(
        &mut self,
        key: &StoreKey,
        now: Instant,
        operation: &mut Operation<'_>,
    ) -> bool {
        let known = self.change(key, now, operation, |entry| *entry = Entry::default());
        known.is_some()
    }

    /// Checks at most `max_keys` keys whose indexed expiry has passed, and removes those that have
    /// really expired. Returns the number of checked keys.
    pub(super) fn sweep(
        &mut self,
        now: Instant,
        max_keys: usize,
        operation: &mut Operation<'_>,
    ) -> usize {
        let due = (0..max_keys).map_while(|_| {
            let key = self.index.pop_due(now)?;
            if let Some(indexed) = self.entries.get_mut(&key) {
                indexed.position.clear_expiry();
            }
            // Even an empty change removes an expired key, or indexes a postponed expiry.
            self.change(&key, now, operation, |_| ());
            Some(())
        });
        due.count()
    }

    /// Replaces the oldest record that frees memory by a tombstone. Returns false if there is none.
    pub(super) fn demote(&mut self, now: Instant, operation: &mut Operation<'_>) -> bool {
        let oldest = self.index.oldest_record();
        oldest.is_some_and(|key| {
            self.change(&key, now, operation, |entry| _ = entry.demote());
            true
        })
    }

    /// Forgets the oldest finished key. Returns false if there is none.
    pub(super) fn evict(&mut self, now: Instant, operation: &mut Operation<'_>) -> bool {
        let oldest = self.index.oldest_done();
        oldest.is_some_and(|key| {
            self.purge(&key, now, operation);
            true
        })
    }

    /// Returns the notifier that signals the end of the current claim, and the remaining lease.
    /// Returns `None` if the key has no active lease.
    pub(super) fn listen(
        &mut self,
        key: StoreKey,
        now: Instant,
    ) -> Option<(Arc<Notify>, Duration)> {
        let lease_left = self.entries.get(&key)?.entry.lease_left(now)?;
        let notifier = self.notifiers.entry(key).or_default();
        Some((Arc::clone(notifier), lease_left))
    }

    /// Removes the notifier if its last listener leaves.
    pub(super) fn stop_listening(&mut self, key: &StoreKey, notifier: Arc<Notify>) {
        let current = self.notifiers.get(key);
        // The map and this listener hold one reference each. This listener's reference is dropped
        // before the lock is released. So if two listeners leave together, the second one reads a
        // count of 2 and removes the notifier.
        if current.is_some_and(|current| Arc::ptr_eq(current, &notifier))
            && Arc::strong_count(&notifier) == 2
        {
            self.notifiers.remove(key);
            shrink(&mut self.notifiers);
        }
    }

    /// Counts an operation. After every [`OTHER_SHARD_SWEEP_INTERVAL`] operations, returns the
    /// offset of the next shard to sweep. So expired keys are removed even from shards that are not
    /// used.
    pub(super) fn next_sweep_offset(&mut self) -> Option<usize> {
        self.operations = self.operations.wrapping_add(1);
        let is_time = self.operations.is_multiple_of(OTHER_SHARD_SWEEP_INTERVAL);
        is_time.then_some(self.operations / OTHER_SHARD_SWEEP_INTERVAL)
    }

    /// Returns the numbers of claimed keys, finished keys, and tombstones among the finished ones.
    pub(super) fn counts(&self) -> [usize; 3] {
        let done = self.index.finished_count();
        let claims = self.entries.len().saturating_sub(done);
        [claims, done, self.index.tombstones()]
    }

    /// Changes a known key and updates the index, the usage and the listeners. Returns `None` if
    /// the key is not known, or has expired.
    fn change<T>(
        &mut self,
        key: &StoreKey,
        now: Instant,
        operation: &mut Operation<'_>,
        change: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        let hash_map::Entry::Occupied(mut occupied) = self.entries.entry(*key) else {
            return None;
        };
        let IndexedEntry { entry, position } = occupied.get_mut();
        let before = entry.footprint();
        let result = (!entry.expire(now)).then(|| change(entry));
        let after = entry.footprint();
        self.index.update(*key, position, before, entry);
        let has_no_lease = entry.lease_left(now).is_none();
        if after == Footprint::Nothing {
            occupied.remove();
            operation.free(Usage::KEY.plus(Usage::record(before.bytes())));
            shrink(&mut self.entries);
        } else {
            // `finish` has already taken the capacity for a new record.
            let shrunk = before.bytes().saturating_sub(after.bytes());
            operation.free(Usage::record(shrunk));
        }
        if has_no_lease && !self.notifiers.is_empty() {
            operation.notify_at_end(self.notifiers.remove(key));
        }
        result
    }

    /// Adds a key with a record of `record` bytes, if the store has capacity.
    fn add<T>(
        &mut self,
        key: StoreKey,
        operation: &mut Operation<'_>,
        record: usize,
        begin: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        if !operation.take(Usage::KEY.plus(Usage::record(record))) {
            return None;
        }
        let mut indexed = IndexedEntry::default();
        let result = begin(&mut indexed.entry);
        self.index.update(
            key,
            &mut indexed.position,
            Footprint::Nothing,
            &indexed.entry,
        );
        self.entries.insert(key, indexed);
        Some(result)
    }
}

/// Frees the unused memory of a map. Shrinking takes time in proportion to the number of keys, but
/// happens only after several times as many removals.
fn shrink<T>(map: &mut HashMap<StoreKey, T, KeyHashBuilder>) {
    if map.capacity() > SHRINK_MIN_CAPACITY && map.len() < map.capacity() / 8 {
        map.shrink_to(map.len().saturating_mul(2));
    }
}

#[cfg(test)]
impl Shard {
    /// Checks the index, and returns the usage of all keys.
    pub(super) fn audit(&self) -> Usage {
        let all = self.entries.iter();
        self.index
            .audit(all.map(|(key, indexed)| (key, &indexed.entry, &indexed.position)));
        let sizes = self
            .entries
            .values()
            .map(|indexed| indexed.entry.footprint().bytes());
        sizes.fold(Usage::default(), |all, record| {
            all.plus(Usage::KEY).plus(Usage::record(record))
        })
    }

    /// Returns the number of keys that are waited for, the number of keys, and the capacity of the
    /// map.
    pub(super) fn sizes(&self) -> [usize; 3] {
        [
            self.notifiers.len(),
            self.entries.len(),
            self.entries.capacity(),
        ]
    }
}
