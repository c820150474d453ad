//! The stored results. moka bounds their size; their freshness is decided in `policy.rs`.
//!
//! moka evicts the least recently used item, even if a newer item has expired. So an index lists
//! the items by expiry time and by group, and expired items are removed before moka evicts.

use std::collections::btree_map::{BTreeMap, OccupiedEntry};
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;

use crate::sync::{Lock, Settings};
use crate::time::{self, Instant};

use super::{CacheConfig, Life};

/// moka has one limit, and the layer has two. So a result's weight is the larger of its share of
/// `capacity` and its share of `entries`. This is the most weight that a result gets for its share
/// of `entries`.
const MAX_ENTRY_WEIGHT: u64 = 1024;

/// A stored result, with its freshness data.
pub struct Entry<V> {
    pub(crate) value: V,
    pub(crate) life: Life,
    /// The end of the last fetch that failed to refresh this result.
    pub(super) failed: Lock<Option<Instant>>,
}

impl<V> Entry<V> {
    pub(crate) fn new(value: V, life: Life) -> Self {
        Self {
            value,
            life,
            failed: Lock::new(None),
        }
    }
}

/// An item that can expire in a store.
pub trait Expires {
    /// Returns `None` if the item never expires.
    fn life(&self) -> Option<&Life>;
}

impl<V> Expires for Arc<Entry<V>> {
    fn life(&self) -> Option<&Life> {
        Some(&self.life)
    }
}

/// The capacity that an item uses in the store, and its group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Footprint {
    pub(crate) bytes: usize,
    /// False for an index item, which only helps to find results.
    pub(crate) is_entry: bool,
    /// The items of a group can be removed together.
    pub(crate) group: Option<u64>,
}

/// A map that drops its expired items first, and then the least recently used ones. It does not
/// order concurrent writes; the lock of `Flights` does.
pub struct Store<K, V>(Settings<Table<K, V>>);

impl<K, V> Store<K, V>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Expires + Clone + Send + Sync + 'static,
{
    pub(super) fn new(config: &CacheConfig) -> Self {
        Self(Settings::new(Table::new(config)))
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        let table = self.0.get();
        loop {
            // An item without a value has just been removed. The map may have a newer item for the
            // key, so look again.
            if let Some(value) = table.items.get(key)?.value() {
                return Some(value);
            }
        }
    }

    pub(crate) fn insert(&self, key: K, value: V, footprint: Footprint) {
        self.0.get().insert(key, value, footprint, time::now());
    }

    pub(crate) fn remove(&self, key: &K) {
        self.0.get().items.invalidate(key);
    }

    pub(crate) fn has_group(&self, group: u64) -> bool {
        self.0.get().index.lock().members(group).next().is_some()
    }

    pub(crate) fn remove_group(&self, group: u64) {
        let table = self.0.get();
        let keys: Vec<_> = table.index.lock().members(group).cloned().collect();
        for key in keys {
            table.items.invalidate(&key);
        }
    }

    /// Removes the items that had expired at `time`.
    pub(super) fn remove_expired(&self, time: Instant) {
        let table = self.0.get();
        while table.remove_first_expired(time) {}
    }

    /// Returns true if `life` ends after `other`.
    pub(crate) fn outlasts(&self, life: &Life, other: &Life) -> bool {
        let config = &self.0.get().config;
        let ends = [life, other].map(|life| life.usable_until(config));
        matches!(ends, [end, Some(other)] if end.is_none_or(|end| end > other))
    }

    /// Drops the items beyond the limits. By itself, moka does that only after many writes.
    pub(super) fn evict(&self) {
        self.0.get().items.run_pending_tasks();
    }

    pub(super) fn clear(&self, config: &CacheConfig) {
        self.0.set(Table::new(config));
    }

    /// Applies new limits and times, and keeps the newest items that fit.
    pub(super) fn rebuild(&self, config: &CacheConfig) {
        let (new, now) = (Table::new(config), time::now());
        let mut items: Vec<_> = self.0.get().items.iter().collect();
        items.sort_by_key(|(_, item)| item.number);
        for (key, item) in items {
            if let Some(value) = item.value() {
                new.insert(K::clone(&key), value, item.footprint, now);
            }
        }
        new.items.run_pending_tasks();
        self.0.set(new);
    }

    /// Returns the used share of the capacity.
    #[expect(clippy::cast_precision_loss, reason = "a figure for people")]
    pub(super) fn used_share(&self) -> f64 {
        let table = self.0.get();
        table.items.weighted_size() as f64 / table.weight_max as f64
    }
}

/// The items under one set of settings.
struct Table<K, V> {
    items: Cache<K, Item<V>>,
    /// Never locked during a call to `items`, because moka's listener locks it.
    index: Arc<Lock<Index<K>>>,
    config: CacheConfig,
    entry_weight: u64,
    weight_max: u64,
}

#[derive(Clone)]
struct Item<V> {
    /// Emptied when the item is removed, because moka frees its own copy only after many further
    /// operations.
    value: Arc<ArcSwapOption<V>>,
    footprint: Footprint,
    /// The position in the order of all inserts.
    number: u64,
    weight: u32,
    end: Option<Instant>,
}

impl<V: Clone> Item<V> {
    fn value(&self) -> Option<V> {
        self.value.load().as_deref().cloned()
    }
}

/// An index of the items that have an expiry time or a group. The second part of each map key is
/// the item's `number`.
struct Index<K> {
    by_end: BTreeMap<(Instant, u64), K>,
    by_group: BTreeMap<(u64, u64), K>,
    inserts: u64,
    weight: u64,
}

impl<K, V> Table<K, V>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Expires + Clone + Send + Sync + 'static,
{
    fn new(config: &CacheConfig) -> Self {
        // moka's weights are `u32`. If the total limit were larger, a long body would weigh less
        // than its share.
        let (entries, most) = (u64::from(config.entries), u64::from(u32::MAX - 1));
        let entry_weight = most.checked_div(entries.saturating_add(1));
        let entry_weight = entry_weight.unwrap_or(1).clamp(1, MAX_ENTRY_WEIGHT);
        // The limit is a little above the weight of `entries` results: too little for another
        // result, but enough for the index items of a few results.
        let weight_max = (entries.saturating_mul(entry_weight))
            .saturating_add(entry_weight.saturating_sub(1))
            .min(most);
        let index = Arc::new(Lock::new(Index {
            by_end: BTreeMap::new(),
            by_group: BTreeMap::new(),
            inserts: 0,
            weight: 0,
        }));
        let listener = Arc::clone(&index);
        let items = Cache::builder()
            // With eviction by frequency, a new result could be dropped at once, and be missing in
            // an outage.
            .eviction_policy(EvictionPolicy::lru())
            .eviction_listener(move |_, item, _| {
                listener.lock().remove(&item);
                item.value.store(None);
            })
            .weigher(|_, item: &Item<V>| item.weight)
            .max_capacity(weight_max);
        Self {
            items: items.build(),
            index,
            config: config.clone(),
            entry_weight,
            weight_max,
        }
    }

    fn insert(&self, key: K, value: V, footprint: Footprint, now: Instant) {
        let share = (footprint.bytes as u128).saturating_mul(self.weight_max.into());
        let least = if footprint.is_entry {
            self.entry_weight
        } else {
            1
        };
        let weight = (share.div_ceil(self.config.capacity.into())).max(least.into());
        let mut item = Item {
            end: value
                .life()
                .and_then(|life| life.usable_until(&self.config)),
            weight: u32::try_from(weight).unwrap_or(u32::MAX),
            number: 0,
            value: Arc::new(ArcSwapOption::from_pointee(value)),
            footprint,
        };
        let weight_left = self.weight_max.saturating_sub(item.weight.into());
        let is_full = || self.index.lock().weight > weight_left;
        while is_full() && self.remove_first_expired(now) {}
        self.index.lock().add(&key, &mut item);
        self.items.insert(key, item);
    }

    /// Removes the item that expired first. Returns false if no item had expired at `time`.
    fn remove_first_expired(&self, time: Instant) -> bool {
        let mut index = self.index.lock();
        let first = index.by_end.first_entry();
        let key = first
            .filter(|it| it.key().0 <= time)
            .map(OccupiedEntry::remove);
        drop(index);
        key.map(|key| self.items.invalidate(&key)).is_some()
    }
}

impl<K: Clone> Index<K> {
    fn add<V>(&mut self, key: &K, item: &mut Item<V>) {
        self.inserts = self.inserts.wrapping_add(1);
        item.number = self.inserts;
        self.weight = self.weight.saturating_add(item.weight.into());
        if let Some(end) = item.end {
            self.by_end.insert((end, item.number), key.clone());
        }
        if let Some(group) = item.footprint.group {
            self.by_group.insert((group, item.number), key.clone());
        }
    }

    fn remove<V>(&mut self, item: &Item<V>) {
        self.weight = self.weight.saturating_sub(item.weight.into());
        if let Some(end) = item.end {
            self.by_end.remove(&(end, item.number));
        }
        if let Some(group) = item.footprint.group {
            self.by_group.remove(&(group, item.number));
        }
    }

    fn members(&self, group: u64) -> impl Iterator<Item = &K> {
        let members = self.by_group.range((group, 0)..=(group, u64::MAX));
        members.map(|(_, key)| key)
    }
}

/// Manual impls, because keys and results must not appear in logs.
impl<K, V> fmt::Debug for Store<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl<V> fmt::Debug for Entry<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.life.fmt(f)
    }
}
