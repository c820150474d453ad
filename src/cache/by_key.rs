//! The rules for any request, and any response that is `Clone`.

use std::fmt;
use std::hash::Hash;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use crate::context::{Deadline, Priority};
use crate::time::Instant;

use super::{
    AgeLimits, Bypass, CacheStatus, CallerLimits, Entry, EntryOf, Fetched, Footprint, InnerService,
    Life, Read, Reuse, Route, Rules, Storage, StoreOf,
};

/// The time for which an expired result is kept. The next fetch of a busy key then counts as a
/// refresh, which continues even if its callers leave.
const KEEP_EXPIRED_FOR: Duration = Duration::from_secs(1);

/// The rules of [`CacheLayer::new`](super::CacheLayer::new): requests with equal keys `K` share a
/// response `V`.
pub struct ByKey<Req, K, V> {
    key: Arc<dyn Fn(&Req) -> K + Send + Sync>,
    response: PhantomData<fn() -> V>,
}

impl<Req, K, V> ByKey<Req, K, V> {
    pub(super) fn new(key: impl Fn(&Req) -> K + Send + Sync + 'static) -> Self {
        Self {
            key: Arc::new(key),
            response: PhantomData,
        }
    }
}

impl<Req, K, V> Clone for ByKey<Req, K, V> {
    fn clone(&self) -> Self {
        Self {
            key: Arc::clone(&self.key),
            response: PhantomData,
        }
    }
}

impl<Req, K, V> fmt::Debug for ByKey<Req, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByKey").finish_non_exhaustive()
    }
}

impl<Req: 'static, K, V> Storage for ByKey<Req, K, V>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Send + Sync + 'static,
{
    type Key = K;
    type Query = K;
    type Value = V;
    type Slot = K;
    type Item = Arc<Entry<V>>;

    fn key(key: &K) -> &K {
        key
    }

    fn find(store: &StoreOf<Self>, key: &K) -> Option<EntryOf<Self>> {
        store.get(key)
    }

    fn put(store: &StoreOf<Self>, key: &K, entry: Option<EntryOf<Self>>) {
        let footprint = Footprint {
            bytes: 0,
            is_entry: true,
            group: None,
        };
        match entry {
            Some(entry) => store.insert(key.clone(), entry, footprint),
            None => store.remove(key),
        }
    }

    fn remove(store: &StoreOf<Self>, key: &K) {
        store.remove(key);
    }

    fn remove_expired(store: &StoreOf<Self>, now: Instant) {
        if let Some(time) = now.checked_sub(KEEP_EXPIRED_FOR) {
            store.remove_expired(time);
        }
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl<Req: 'static, K, V> Rules<Req, V> for ByKey<Req, K, V>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    type Response = V;

    fn route(&self, request: Req, _: InnerService) -> (Req, Route<Self>) {
        let limits = CallerLimits {
            age_limits: AgeLimits::default(),
            deadline: Deadline::current(),
            priority: Priority::current(),
        };
        let key = (self.key)(&request);
        (request, Route::Lookup(key, limits))
    }

    fn pass(response: V, _: Option<Bypass>) -> V {
        response
    }

    async fn read(response: V, fetch: Fetched<'_, Self>) -> Read<Self, V> {
        let life = Life::new(fetch.received, fetch.fetch_time);
        Read {
            own: response.clone(),
            reuse: Reuse::Store(Arc::new(Entry::new(response, life))),
            miss: None,
        }
    }

    fn respond(entry: &Entry<V>, _: &K, _: CacheStatus, _: Instant) -> V {
        entry.value.clone()
    }
}
