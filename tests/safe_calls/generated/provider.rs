//! Two providers that check idempotency keys, each behind its own network.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use http::{Request, Response, StatusCode};
use mainstay::Rng;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::grpc;
use mainstay::http::{KeyHeader, RecordResponse, route};
use mainstay::idempotency::{
    Claim, Claimed, Fenced, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
    Store, StoreDown, StoreKey, Stored,
};
use test_support::MS;
use tokio::time::sleep;
use tower::BoxError;
use tower::util::BoxCloneSyncService;

use super::network::{Faults, Network, response};
use super::setup::{Key, Setup, Tiers, Way, Wrappers};
use crate::backend::Call;
use crate::clients::TIMEOUT;
use crate::wrapped::Wrapped;

pub(super) type Transport = BoxCloneSyncService<Request<String>, Response<Body>, BoxError>;

/// The header with the number of the call that has sent a write.
pub(super) const CALL_NUMBER: &str = "call-number";

/// The id of the write and the number of its call, for each run of a handler.
type Runs = Arc<Mutex<Vec<(u32, u32)>>>;

pub(super) struct Providers {
    /// The first provider, or a balancer.
    pub(super) transport: Transport,
    pub(super) second: Transport,
    pub(super) network: Network,
    runs: Runs,
    deploy: Box<dyn Fn()>,
}

/// Returns `$pool` as a transport, and a function that gives it the list `$later`.
macro_rules! balanced {
    ($pool:expr, $later:expr, $seed:expr) => {{
        let pool = $pool.unwrap().rng(Rng::seeded($seed));
        let transport = Transport::new(pool.clone());
        let deploy: Box<dyn Fn()> = Box::new(move || pool.replace($later.clone()).unwrap());
        (transport, deploy)
    }};
}

impl Providers {
    pub(super) fn new(setup: &Setup, faults: Faults, seed: u64) -> Self {
        let (runs, network) = (Runs::default(), Network::new(setup, faults, seed));
        let [first, second] = [(); 2].map(|()| network.to(app(setup, &runs)));
        let replica = |name| match (name, faults) {
            ("b" | "d", Faults::DeadReplica) => Endpoint::new(name, network.to_dead_replica()),
            _ => Endpoint::new(name, first.clone()),
        };
        let standby = |provider: &Transport| Endpoint::new("standby", provider.clone()).tier(1);
        let replicas = vec![replica("a"), replica("b")];
        let two_tiers = |standby: Endpoint<_>| {
            let later = vec![replica("a"), replica("b"), standby.clone()];
            match faults {
                Faults::Random => (vec![replica("a"), standby], later),
                Faults::DeadReplica => (later.clone(), later),
            }
        };
        let (list, later) = match setup.tiers {
            Tiers::NoBalancer | Tiers::One => (replicas, vec![replica("c"), replica("d")]),
            Tiers::Two => two_tiers(standby(&second)),
            Tiers::Shared => two_tiers(standby(&first)),
            Tiers::Replaced => (replicas, vec![standby(&second)]),
        };
        let mut config = BalanceConfig::default();
        if setup.tiers == Tiers::Shared {
            config = config.shared_keys(true);
        }
        let (transport, deploy) = match (setup.tiers, setup.way) {
            (Tiers::NoBalancer, _) => (first, Box::new(|| ()) as _),
            (_, Way::Grpc) => balanced!(Balance::grpc("till", list, config), later, seed),
            _ => balanced!(Balance::http("till", list, config), later, seed),
        };
        Self {
            transport,
            second,
            network,
            runs,
            deploy,
        }
    }

    pub(super) fn deploy(&self) {
        (self.deploy)();
    }

    /// Returns the number of the call, for each run of the write `id`.
    pub(super) fn runs_of(&self, id: u32) -> Vec<u32> {
        let runs = self.runs.lock().unwrap();
        let own = runs.iter().filter(|(other, _)| *other == id);
        own.map(|(_, call)| *call).collect()
    }
}

/// Returns a provider with its own keys. With HTTP, its layer is inside a `nest` for accounts.
fn app(setup: &Setup, runs: &Runs) -> Router {
    let runs = Arc::clone(runs);
    let charge = async move |request: Request<Body>| {
        let call = request.headers()[CALL_NUMBER].to_str().unwrap();
        let run = (Call::of(&request).id, call.parse().unwrap());
        runs.lock().unwrap().push(run);
        let is_slow = request.headers().contains_key("is-slow");
        sleep(if is_slow { 2 * TIMEOUT } else { MS }).await;
        response(request.headers(), StatusCode::OK)
    };
    let routes = Router::new().route("/{*path}", axum::routing::post(charge));
    let store = TestStore {
        keys: MemoryStore::new(MemoryStoreConfig::default()).unwrap(),
        may_evict: setup.has_evicting_store,
    };
    let mut config = IdempotencyConfig::at_most_once();
    if setup.has_evicting_store {
        config = config.store_down(StoreDown::Run);
    }
    if setup.way == Way::Grpc {
        let keys = IdempotencyLayer::grpc("till", config, Wrapped(store)).unwrap();
        return routes.layer(grpc::server(keys.single_tenant()));
    }
    macro_rules! with_keys {
        ($store:expr, $prepare:expr, $capture:expr) => {{
            let keys = IdempotencyLayer::http("till", config, $store).unwrap();
            let keys = keys.prepare($prepare).capture($capture);
            routes.layer(route(keys.single_tenant()))
        }};
    }
    let (prepare, capture) = (KeyHeader::new(), RecordResponse::default());
    let routes = match setup.wrappers {
        _ if setup.key == Key::Callers => routes,
        Wrappers::Store => with_keys!(Wrapped(store), prepare, capture),
        Wrappers::Prepare => with_keys!(store, Wrapped(prepare), capture),
        Wrappers::Capture => with_keys!(store, prepare, Wrapped(capture)),
        Wrappers::All => with_keys!(Wrapped(store), Wrapped(prepare), Wrapped(capture)),
        _ => with_keys!(store, prepare, capture),
    };
    Router::new().nest("/accounts/{account}", routes)
}

/// Rejects claims as a precaution, as the store for Redis does if its server may evict keys.
struct TestStore {
    keys: MemoryStore,
    may_evict: bool,
}

impl Store for TestStore {
    type Error = BoxError;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, BoxError> {
        if self.may_evict && claim.store_down != StoreDown::Run {
            return Err("the server may evict keys".into());
        }
        Ok(self.keys.claim(claim).await?)
    }

    async fn renew(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        Ok(self.keys.renew(claim).await?)
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, BoxError> {
        Ok(self.keys.finish(claim, result).await?)
    }

    async fn release(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        Ok(self.keys.release(claim).await?)
    }

    async fn purge(&self, key: &StoreKey) -> Result<bool, BoxError> {
        Ok(self.keys.purge(key).await?)
    }
}
