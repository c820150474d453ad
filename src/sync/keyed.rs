//! State for each key, such as a host or a tenant, bounded in number.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use crate::sync::Lock;
use crate::time::{self, Instant};

/// Keeps one value for each key, up to a capacity.
///
/// - If the table is full, it evicts values that are [`Evictable`] and were not used for
///   [`IDLE_AFTER`](Evictable::IDLE_AFTER). The next use creates an equivalent value.
/// - Any other value stays, so a flood of new keys cannot reset the state of known ones.
/// - Keys that do not fit share one value. A flood of keys then exhausts only the limits of that
///   value.
#[derive(Debug)]
pub(crate) struct Keyed<V> {
    entries: Lock<Entries<V>>,
    shared: Arc<V>,
}

#[derive(Debug)]
struct Entries<V> {
    values: HashMap<Arc<str>, Entry<V>>,
    /// All keys, in the order in which their values are checked for eviction.
    order: VecDeque<Arc<str>>,
    capacity: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: Arc<V>,
    used: Instant,
}

/// Decides whether an unused value can be dropped.
pub(crate) trait Evictable {
    /// How long a value must be unused before it is dropped. The default is longer than the windows
    /// of breakers and retry budgets, which are then empty.
    const IDLE_AFTER: Duration = Duration::from_mins(1);

    /// Returns true if a new value would act in the same way from `now` on.
    fn is_evictable(&self, now: Instant) -> bool;
}

/// The number of values that are checked for eviction when a new key finds the table full. More
/// than one, so that eviction is faster than new keys arrive.
const EVICTION_CHECKS: usize = 4;

/// The length of the longest host name with a port.
const LONGEST_KEY: usize = 259;

/// Bounds the length of a key that a caller chooses. A key above [`LONGEST_KEY`] bytes is cut, and
/// a hash of the whole key is appended.
pub(crate) fn short_key(key: &str) -> Cow<'_, str> {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    if key.len() <= LONGEST_KEY {
        return key.into();
    }
    // The result is longer than `LONGEST_KEY`, so it cannot equal a key that was not cut.
    let start = (0..=LONGEST_KEY).rev().find_map(|end| key.get(..end));
    let hash = HASHER.hash_one(key);
    format!("{}~{hash:016x}", start.unwrap_or_default()).into()
}

impl<V: Evictable> Keyed<V> {
    /// Creates an empty table. `shared` is the value of all keys that do not fit.
    pub(crate) fn new(capacity: usize, shared: V) -> Self {
        let entries = Entries {
            values: HashMap::new(),
            order: VecDeque::new(),
            capacity,
        };
        Self {
            entries: Lock::new(entries),
            shared: Arc::new(shared),
        }
    }

    /// Returns the value of `key`. `make` creates it if there is none. A value stays while its
    /// caller holds it.
    ///
    /// Returns `None` if the key is new and does not fit, or if `make` returns `None`. Then use
    /// [`shared`](Self::shared).
    pub(crate) fn get(&self, key: &str, make: impl FnOnce() -> Option<V>) -> Option<Arc<V>> {
        let now = time::now();
        // Collects evicted values. Declared before the lock guards, so that the values are dropped
        // outside the lock.
        let mut idle = Vec::new();
        {
            let mut entries = self.entries.lock();
            if let Some(value) = entries.find(key, now) {
                return Some(value);
            }
            if !entries.has_capacity(now, &mut idle) {
                return None;
            }
        }
        // Created without the lock, so that other keys need not wait.
        let value = Arc::new(make()?);
        let mut entries = self.entries.lock();
        // Another thread may have inserted this key in the meantime.
        if let Some(known) = entries.find(key, now) {
            return Some(known);
        }
        if !entries.has_capacity(now, &mut idle) {
            return None;
        }
        let key = Arc::<str>::from(key);
        let entry = Entry {
            value: Arc::clone(&value),
            used: now,
        };
        entries.values.insert(Arc::clone(&key), entry);
        entries.order.push_back(key);
        Some(value)
    }

    /// Returns the value of the keys that do not fit.
    pub(crate) const fn shared(&self) -> &Arc<V> {
        &self.shared
    }

    /// Returns all keys and their values, in no order.
    pub(crate) fn all(&self) -> Vec<(Arc<str>, Arc<V>)> {
        let entries = self.entries.lock();
        let all = entries.values.iter();
        all.map(|(key, entry)| (Arc::clone(key), Arc::clone(&entry.value)))
            .collect()
    }
}

impl<V: Evictable> Entries<V> {
    fn find(&mut self, key: &str, now: Instant) -> Option<Arc<V>> {
        let entry = self.values.get_mut(key)?;
        entry.used = now;
        Some(Arc::clone(&entry.value))
    }

    /// Returns true if another key fits. If the table is full, it first evicts a few idle values
    /// into `idle`.
    fn has_capacity(&mut self, now: Instant, idle: &mut Vec<Entry<V>>) -> bool {
        if self.values.len() < self.capacity {
            return true;
        }
        for _ in 0..EVICTION_CHECKS.min(self.order.len()) {
            let Some(key) = self.order.pop_front() else {
                break;
            };
            if self
                .values
                .get(&key)
                .is_some_and(|entry| entry.is_idle(now))
            {
                idle.extend(self.values.remove(&key));
            } else {
                self.order.push_back(key);
            }
        }
        self.values.len() < self.capacity
    }
}

impl<V: Evictable> Entry<V> {
    fn is_idle(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.used) >= V::IDLE_AFTER
            && Arc::strong_count(&self.value) == 1
            && self.value.is_evictable(now)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[derive(Debug, Default)]
    struct State {
        is_busy: AtomicBool,
    }

    impl Evictable for State {
        fn is_evictable(&self, _: Instant) -> bool {
            !self.is_busy.load(Ordering::Relaxed)
        }
    }

    #[expect(clippy::unnecessary_wraps, reason = "the form that `get` needs")]
    fn new_state() -> Option<State> {
        Some(State::default())
    }

    fn keyed(capacity: usize) -> Keyed<State> {
        Keyed::new(capacity, State::default())
    }

    fn contains_key(keyed: &Keyed<State>, key: &str) -> bool {
        keyed.all().iter().any(|(known, _)| **known == *key)
    }

    #[tokio::test(start_paused = true)]
    async fn known_key_keeps_its_value() {
        let keyed = keyed(2);
        let first = keyed.get("a", new_state).unwrap();
        let again = keyed.get("a", || unreachable!("the key is known")).unwrap();
        assert!(Arc::ptr_eq(&first, &again));
    }

    #[tokio::test(start_paused = true)]
    async fn flood_of_keys_drops_no_recent_value() {
        let keyed = keyed(2);
        keyed.get("a", new_state).unwrap();
        keyed.get("b", new_state).unwrap();
        for key in 0..1000 {
            assert!(keyed.get(&key.to_string(), new_state).is_none());
        }
        assert!(contains_key(&keyed, "a") && contains_key(&keyed, "b"));
    }

    #[tokio::test(start_paused = true)]
    async fn only_idle_values_are_evicted() {
        let keyed = keyed(3);
        let held = keyed.get("held", new_state).unwrap();
        let busy = keyed.get("busy", new_state).unwrap();
        busy.is_busy.store(true, Ordering::Relaxed);
        drop(busy);
        keyed.get("idle", new_state).unwrap();
        tokio::time::advance(State::IDLE_AFTER).await;
        assert!(keyed.get("new", new_state).is_some());
        assert!(
            contains_key(&keyed, "held")
                && contains_key(&keyed, "busy")
                && !contains_key(&keyed, "idle")
        );
        assert!(keyed.get("newer", new_state).is_none());
        drop(held);
        assert!(keyed.get("newer", new_state).is_some());
    }

    #[test]
    fn long_keys_are_shortened_and_still_differ() {
        let longest = "a".repeat(LONGEST_KEY);
        assert_eq!(short_key(&longest), longest);
        for letter in ["a", "é", "€", "😀"] {
            let [first, second] = ["1", "2"].map(|end| format!("x{}{end}", letter.repeat(9_000)));
            let short = short_key(&first);
            assert!(short.len() < 280 && short.starts_with(&format!("x{letter}")));
            assert_eq!(short, short_key(&first));
            assert_ne!(short, short_key(&second));
            assert_ne!(
                short,
                short_key(&short),
                "no caller can send the short form"
            );
        }
    }

    #[test]
    fn without_capacity_all_keys_share_one_value() {
        assert!(keyed(0).get("a", new_state).is_none());
    }
}
