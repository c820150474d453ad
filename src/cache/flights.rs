//! Tracks the running fetches (single flight). The table's lock also orders all writes to the
//! store.
//!
//! 1. A second fetch for a key and variant starts only if the latest is older than `abandon_after`.
//! 2. A fetch stores its result only while it is in the list `Table::listed`. An invalidation
//!    removes the fetches of its key from the list, so they store nothing, and later calls do not
//!    join them. A fetch that succeeds removes the older ones too.
//! 3. A fetch leaves the list before its waiters wake.
//! 4. Calls join only under the lock. So a fetch without waiters can end without losing one.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::context::Priority;
use crate::sync::Lock;
use crate::time::{self, Instant};

use super::CacheConfig;

/// After a result that could not be shared, calls for that key do not wait for each other for this
/// long.
const UNSHARED_FOR: Duration = Duration::from_secs(10);

/// The maximum number of keys that are remembered as unshared.
const UNSHARED_KEYS_MAX: usize = 4096;

pub(super) struct Flights<K, T>(Lock<Table<K, T>>);

/// The fetches of one key, by variant. The oldest fetch is first.
type Variants<T> = HashMap<Vec<u8>, Vec<Arc<Flight<T>>>>;

struct Table<K, T> {
    listed: HashMap<K, Variants<T>>,
    /// The number of running fetches. An invalidated or outdated fetch leaves `listed` at once, but
    /// counts here until it ends.
    running: u32,
    /// The time until which calls do not wait for each other, by the hash of key and variant.
    unshared: HashMap<u64, Instant>,
}

struct Flight<T> {
    outcome: watch::Sender<Option<T>>,
    started: Instant,
    priority: Priority,
}

/// A call that wants to start or join a fetch.
pub(super) struct JoinRequest<'a, K> {
    pub(super) key: &'a K,
    pub(super) variant: Vec<u8>,
    pub(super) priority: Priority,
    /// False if the call cannot use a fetch that is already running.
    pub(super) may_wait: bool,
}

/// The result of [`Flights::join`].
pub(super) enum Role<K: Hash + Eq, T> {
    /// The call starts the fetch.
    Leader(Ticket<K, T>, Subscription<T>),
    Waiter(Subscription<T>),
    /// The call bypasses the cache.
    Alone,
    /// The store has changed since the call's lookup.
    Outdated,
}

/// A call's subscription to the outcome of a fetch.
pub(super) struct Subscription<T> {
    outcome: watch::Receiver<Option<T>>,
    pub(super) started: Instant,
    pub(super) priority: Priority,
}

/// Counts a running fetch toward `fetches_max`. Dropping the ticket stops counting the fetch, and
/// wakes the waiters.
pub(super) struct Ticket<K: Hash + Eq, T> {
    flights: Arc<Flights<K, T>>,
    key: K,
    variant: Vec<u8>,
    flight: Arc<Flight<T>>,
}

impl<K: Hash + Eq + Clone, T> Flights<K, T> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Lock::new(Table {
            listed: HashMap::new(),
            running: 0,
            unshared: HashMap::new(),
        })))
    }

    /// Starts or joins a fetch. `is_current` returns whether the store is unchanged since the
    /// call's lookup.
    pub(super) fn join(
        self: &Arc<Self>,
        call: JoinRequest<'_, K>,
        is_current: impl FnOnce() -> bool,
        config: &CacheConfig,
        now: Instant,
    ) -> Role<K, T> {
        let JoinRequest { key, variant, .. } = call;
        let mut table = self.0.lock();
        let last = (table.listed.get(key)).and_then(|all| all.get(&variant)?.last());
        let age = |flight: &Flight<T>| now.saturating_duration_since(flight.started);
        if let Some(flight) = last.filter(|flight| age(flight) < config.abandon_after) {
            let unshared = table.unshared.get(&table.hash(key, &variant));
            let has_capacity = flight.outcome.receiver_count() < config.waiters_max as usize;
            return if call.may_wait && has_capacity && unshared.is_none_or(|until| *until <= now) {
                Role::Waiter(flight.subscription())
            } else {
                Role::Alone
            };
        }
        if !is_current() {
            return Role::Outdated;
        }
        if table.running >= config.fetches_max {
            return Role::Alone;
        }
        let flight = Arc::new(Flight {
            outcome: watch::Sender::new(None),
            started: now,
            priority: call.priority,
        });
        let (own_key, subscription) = (key.clone(), flight.subscription());
        let of_key = table.listed.entry(key.clone()).or_default();
        let of_variant = of_key.entry(variant.clone()).or_default();
        of_variant.push(Arc::clone(&flight));
        table.running = table.running.saturating_add(1);
        let ticket = Ticket {
            flights: Arc::clone(self),
            key: own_key,
            variant,
            flight,
        };
        Role::Leader(ticket, subscription)
    }

    /// Keeps the running fetches of `key` from storing results and from being joined. `remove`
    /// drops the key's stored results.
    pub(super) fn invalidate(&self, key: &K, remove: impl FnOnce()) {
        let mut table = self.0.lock();
        table.listed.remove(key);
        remove();
    }

    /// Keeps all running fetches from storing results and from being joined. `remove` drops all
    /// stored results.
    pub(super) fn clear(&self, remove: impl FnOnce()) {
        let mut table = self.0.lock();
        table.listed.clear();
        remove();
    }

    /// Runs `change` while nothing else writes to the store.
    pub(super) fn with_write_lock(&self, change: impl FnOnce()) {
        let _table = self.0.lock();
        change();
    }

    pub(super) fn running(&self) -> u32 {
        self.0.lock().running
    }
}

impl<K: Hash + Eq, T> Table<K, T> {
    fn hash(&self, key: &K, variant: &[u8]) -> u64 {
        self.listed.hasher().hash_one((key, variant))
    }

    /// Removes the fetch of `ticket` from `listed`. If it was there, calls `store`. If `store`
    /// returns true, also removes the older fetches of the same key and variant.
    fn unlist(&mut self, ticket: &Ticket<K, T>, store: impl FnOnce() -> bool) -> Option<()> {
        let of_key = self.listed.get_mut(&ticket.key)?;
        let flights = of_key.get_mut(&ticket.variant)?;
        let own = (flights.iter()).position(|flight| Arc::ptr_eq(flight, &ticket.flight))?;
        flights.drain(if store() { 0 } else { own }..=own);
        if flights.is_empty() {
            of_key.remove(&ticket.variant);
        }
        if of_key.is_empty() {
            self.listed.remove(&ticket.key);
        }
        Some(())
    }
}

impl<T> Flight<T> {
    fn subscription(&self) -> Subscription<T> {
        Subscription {
            outcome: self.outcome.subscribe(),
            started: self.started,
            priority: self.priority,
        }
    }
}

impl<T: Clone> Subscription<T> {
    /// Waits for the end of the fetch. Returns `None` if it panicked, or its runtime stopped.
    pub(super) async fn outcome(mut self) -> Option<T> {
        self.outcome.wait_for(Option::is_some).await.ok()?.clone()
    }
}

impl<K: Hash + Eq, T> Ticket<K, T> {
    /// Ends the fetch, and sends `outcome` to its waiters. Calls `store`, unless the key was
    /// invalidated or a newer fetch of the same key and variant has succeeded. `store` returns
    /// false if the fetch failed.
    pub(super) fn finish(
        self,
        outcome: T,
        is_shared: bool,
        store: impl FnOnce() -> bool,
        now: Instant,
    ) {
        let mut table = self.flights.0.lock();
        table.unlist(&self, store);
        let hash = table.hash(&self.key, &self.variant);
        let had_waiters = self.flight.outcome.receiver_count() > 1;
        let was_unshared = table.unshared.remove(&hash).is_some();
        if !is_shared && (had_waiters || was_unshared) {
            if table.unshared.len() >= UNSHARED_KEYS_MAX {
                table.unshared.clear();
            }
            let until = time::after(now, UNSHARED_FOR).unwrap_or(now);
            table.unshared.insert(hash, until);
        }
        drop(table);
        let flight = Arc::clone(&self.flight);
        // A woken call may start the next fetch, so this one must no longer count toward
        // `fetches_max`.
        drop(self);
        flight.outcome.send_replace(Some(outcome));
    }

    /// Returns when the last waiter has left, and no call can join any more.
    pub(super) async fn wait_until_unwanted(&self) {
        loop {
            self.flight.outcome.closed().await;
            if self.end_if_unwanted() {
                return;
            }
        }
    }

    pub(super) fn end_if_unwanted(&self) -> bool {
        let mut table = self.flights.0.lock();
        let is_unwanted = self.flight.outcome.receiver_count() == 0;
        if is_unwanted {
            table.unlist(self, || false);
        }
        is_unwanted
    }
}

impl<K: Hash + Eq, T> Drop for Ticket<K, T> {
    fn drop(&mut self) {
        let mut table = self.flights.0.lock();
        table.running = table.running.saturating_sub(1);
        table.unlist(self, || false);
    }
}
