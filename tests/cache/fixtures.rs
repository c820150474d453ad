//! A service with numbers as keys and results.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use mainstay::cache::{ByKey, CacheConfig, CacheLayer};
use mainstay::{Deadline, Executed, Kind, Priority, Rejection};
use test_support::MS;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_hours(1);

pub(crate) type Numbers = BoxCloneSyncService<u32, u32, BoxError>;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Act {
    /// Returns the number of the fetch, from 1.
    #[default]
    Works,
    Fails,
    Rejects,
    Hangs,
    Panics,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) act: Act,
    pub(crate) delay: Duration,
    pub(crate) fetches: u32,
    pub(crate) running: u32,
    /// The context of the last fetch.
    pub(crate) context: (Option<Deadline>, Option<Priority>),
}

#[derive(Clone)]
pub(crate) struct Origin(Arc<Mutex<State>>);

struct Running(Origin);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.state().running -= 1;
    }
}

impl Origin {
    /// Each fetch takes 10 ms.
    pub(crate) fn new() -> Self {
        let origin = Self(Arc::default());
        origin.state().delay = 10 * MS;
        origin
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(crate) fn service(&self) -> Numbers {
        let origin = self.clone();
        BoxCloneSyncService::new(service_fn(move |_| origin.clone().fetch()))
    }

    async fn fetch(self) -> Result<u32, BoxError> {
        let (act, delay, number) = {
            let mut state = self.state();
            state.fetches += 1;
            state.running += 1;
            state.context = (Deadline::current(), Priority::current());
            (state.act, state.delay, state.fetches)
        };
        let _running = Running(self);
        sleep(delay).await;
        match act {
            Act::Works => Ok(number),
            Act::Fails => Err("connection reset".into()),
            Act::Rejects => {
                Err(Rejection::new(Kind::CircuitOpen, Executed::No, "db".into()).into())
            }
            Act::Hangs => std::future::pending().await,
            Act::Panics => panic!("the service panics on purpose"),
        }
    }
}

pub(crate) struct Bench {
    pub(crate) origin: Origin,
    pub(crate) cache: CacheLayer<ByKey<u32, u32, u32>>,
    pub(crate) client: Numbers,
}

/// A ttl of a minute, without the random early refresh.
pub(crate) fn config() -> CacheConfig {
    CacheConfig::default().ttl(MINUTE).early_refresh(false)
}

pub(crate) fn layer(config: CacheConfig) -> CacheLayer<ByKey<u32, u32, u32>> {
    CacheLayer::new("prices", config, |key: &u32| *key).unwrap()
}

impl Bench {
    pub(crate) fn new(config: CacheConfig) -> Self {
        Self::of(layer(config))
    }

    pub(crate) fn of(cache: CacheLayer<ByKey<u32, u32, u32>>) -> Self {
        let origin = Origin::new();
        let client = BoxCloneSyncService::new(cache.layer(origin.service()));
        Self {
            origin,
            cache,
            client,
        }
    }

    /// Returns a cache in which the result 1 of the key 0 has just become stale.
    pub(crate) async fn stale(config: CacheConfig, act: Act) -> Self {
        let bench = Self::new(config);
        bench.get(0).await.unwrap();
        sleep(MINUTE).await;
        bench.act(act);
        bench
    }

    pub(crate) fn act(&self, act: Act) {
        self.origin.state().act = act;
    }

    pub(crate) fn fetches(&self) -> u32 {
        self.origin.state().fetches
    }

    pub(crate) fn running(&self) -> u32 {
        self.origin.state().running
    }

    pub(crate) fn get(&self, key: u32) -> impl Future<Output = Result<u32, BoxError>> + use<> {
        self.client.clone().oneshot(key)
    }

    /// Starts a call, and lets 1 ms pass.
    pub(crate) async fn start(&self, key: u32) -> JoinHandle<Result<u32, BoxError>> {
        let call = tokio::spawn(self.get(key));
        sleep(MS).await;
        call
    }
}
