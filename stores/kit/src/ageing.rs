//! Runs the conformance suite of idempotency stores independently of the machine's speed.
//!
//! The suite runs on a paused clock, with leases of several hours. A server's clock cannot be
//! advanced like that, so the stored keys are made older instead.

use std::sync::Arc;
use std::time::Duration;

use mainstay::idempotency::conformance::{Report, check};
use mainstay::idempotency::{Claim, Claimed, Fenced, Store, StoreKey, Stored};
use tokio::runtime::{Builder, Handle};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// Much longer than the whole suite takes in real time.
const UNIT: Duration = Duration::from_hours(1);

/// The keys that a store has written to its server.
pub trait StoredKeys: Send + Sync + 'static {
    /// Subtracts `time` from the end of each lease and retention.
    fn age(&self, time: Duration) -> impl Future<Output = ()>;
}

/// Runs the conformance suite. Where a case waits, this makes the `keys` of the store older.
///
/// # Errors
/// If a case failed.
pub async fn check_with_ageing(store: impl Store, keys: impl StoredKeys) -> Result<(), Report> {
    let real_time = Handle::current();
    let suite = async move {
        let store = Ageing {
            store: Arc::new(store),
            keys: Arc::new(keys),
            aged_until: Mutex::new(Instant::now()),
            real_time,
        };
        check(store, UNIT).await
    };
    let thread = spawn_blocking(move || {
        let mut builder = Builder::new_current_thread();
        let paused = builder.enable_time().start_paused(true).build();
        paused.expect("a runtime").block_on(suite)
    });
    thread.await.expect("no panic")
}

struct Ageing<S, K> {
    store: Arc<S>,
    keys: Arc<K>,
    /// The time of the paused clock when the keys were last made older.
    aged_until: Mutex<Instant>,
    real_time: Handle,
}

impl<S: Store, K: StoredKeys> Ageing<S, K> {
    /// Lets the keys catch up with the paused clock, and then runs the operation.
    async fn run<T: Send + 'static>(
        &self,
        operation: impl AsyncFnOnce(&S) -> T + Send + 'static,
    ) -> T {
        let (store, keys) = (Arc::clone(&self.store), Arc::clone(&self.keys));
        let mut aged_until = self.aged_until.lock().await;
        let time = aged_until.elapsed();
        if !time.is_zero() {
            self.in_real_time(async move || keys.age(time).await).await;
            *aged_until += time;
        }
        drop(aged_until);
        self.in_real_time(async move || operation(&store).await)
            .await
    }

    /// A paused clock does not advance while a blocking task runs.
    async fn in_real_time<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce() -> T + Send + 'static,
    ) -> T {
        let runtime = self.real_time.clone();
        let thread = spawn_blocking(move || runtime.block_on(work()));
        thread.await.expect("no panic")
    }
}

/// `changed` is not forwarded, because it would wait for hours. The tests in real time cover it.
impl<S: Store, K: StoredKeys> Store for Ageing<S, K> {
    type Error = S::Error;

    async fn claim(&self, &claim: &Claim) -> Result<Claimed, S::Error> {
        self.run(async move |store| store.claim(&claim).await).await
    }

    async fn renew(&self, &claim: &Claim) -> Result<Fenced, S::Error> {
        self.run(async move |store| store.renew(&claim).await).await
    }

    async fn finish(&self, &claim: &Claim, result: Stored) -> Result<Fenced, S::Error> {
        self.run(async move |store| store.finish(&claim, result).await)
            .await
    }

    async fn release(&self, &claim: &Claim) -> Result<Fenced, S::Error> {
        self.run(async move |store| store.release(&claim).await)
            .await
    }

    async fn purge(&self, &key: &StoreKey) -> Result<bool, S::Error> {
        self.run(async move |store| store.purge(&key).await).await
    }
}
