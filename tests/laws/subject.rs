//! The layer under test, built from its settings.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mainstay::balance::{BalanceConfig, BalanceLayer, Endpoint};
use mainstay::breaker::BreakerLayer;
use mainstay::bulkhead::BulkheadLayer;
use mainstay::cache::CacheLayer;
use mainstay::chaos::ChaosLayer;
use mainstay::classify::ByError;
use mainstay::deadline::DeadlineLayer;
use mainstay::fallback::{self, FallbackLayer};
use mainstay::hedge::HedgeLayer;
use mainstay::idempotency::{
    AnyStoreHandle, ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore,
    MemoryStoreConfig,
};
use mainstay::quota::QuotaLayer;
use mainstay::rate::RateLayer;
use mainstay::retry::{ByClone, RetryLayer};
use mainstay::stack::{Part, PartConfig};
use mainstay::switch::Switch;
use mainstay::throttle::ThrottleLayer;
use mainstay::timeout::TimeoutLayer;
use mainstay::{ConfigError, Failure, Outcome, Rng};
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::service::{Call, Client, ENDPOINTS};

/// The name of every layer under test.
pub(crate) const NAME: &str = "subject";

/// A layer of any kind, and its handle. Clones share the layer.
#[derive(Clone)]
pub(crate) struct Subject {
    pub(crate) handle: Part,
    wrap: Arc<dyn Fn(Client) -> Client + Send + Sync>,
    calls: Arc<AtomicU64>,
}

impl Subject {
    /// Builds the layer for which `config` has the settings.
    pub(crate) fn new(config: PartConfig) -> Self {
        Self::build(config).expect("the settings are valid")
    }

    /// Returns the number of calls that the layer's services have got.
    pub(crate) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    fn build(config: PartConfig) -> Result<Self, ConfigError> {
        let rng = Rng::seeded(1);
        Ok(match config {
            PartConfig::Timeout(config) => {
                Self::of(TimeoutLayer::new(NAME, config)?, TimeoutLayer::handle)
            }
            PartConfig::Retry(config) => {
                let layer = RetryLayer::new(NAME, config)?.replay(ByClone);
                Self::of(layer.rng(rng), RetryLayer::handle)
            }
            PartConfig::Breaker(config) => {
                let layer = BreakerLayer::new(NAME, config)?.rng(rng);
                Self::of(layer, BreakerLayer::handle)
            }
            PartConfig::Bulkhead(config) => {
                Self::of(BulkheadLayer::new(NAME, config)?, BulkheadLayer::handle)
            }
            PartConfig::Rate(config) => Self::of(RateLayer::new(NAME, config)?, RateLayer::handle),
            PartConfig::Quota(config) => {
                Self::of(QuotaLayer::new(NAME, config)?, QuotaLayer::handle)
            }
            PartConfig::Throttle(config) => {
                let layer = ThrottleLayer::new(NAME, config)?.rng(rng);
                Self::of(layer.classify(as_overload), ThrottleLayer::handle)
            }
            PartConfig::Hedge(config) => {
                let layer = HedgeLayer::new(NAME, config)?.replay(ByClone);
                Self::of(layer, HedgeLayer::handle)
            }
            PartConfig::Chaos(config) => {
                Self::of(ChaosLayer::new(NAME, config)?, ChaosLayer::handle)
            }
            PartConfig::Deadline(config) => {
                Self::of(DeadlineLayer::new(config)?, DeadlineLayer::handle)
            }
            PartConfig::Cache(config) => {
                let layer = CacheLayer::new(NAME, config, |call: &Call| call.body() % 5)?;
                Self::of(layer.rng(rng), CacheLayer::handle)
            }
            PartConfig::Fallback(config) => {
                let layer = FallbackLayer::new(NAME, fallback::value(u64::MAX));
                // The constructor takes no settings.
                layer.handle().reconfigure(config)?;
                Self::of(layer, FallbackLayer::handle)
            }
            PartConfig::Switch(config) => {
                let switch = Switch::new(NAME, config);
                let user = |call: &Call| Some(call.body().to_be_bytes());
                Self::of(switch.layer().by_user(user), |_| switch)
            }
            PartConfig::Balance(config) => Self::balance(config, rng)?,
            PartConfig::Idempotency(config) => Self::idempotency(config, rng)?,
            other => panic!("no layer for {other:?}"),
        })
    }

    fn balance(config: BalanceConfig, rng: Rng) -> Result<Self, ConfigError> {
        let endpoint = |host| Endpoint::url(format!("http://{host}")).unwrap().named(host);
        let layer = BalanceLayer::http(NAME, ENDPOINTS.map(endpoint), config)?;
        Ok(Self::of(
            layer.classify(ByError).rng(rng),
            BalanceLayer::handle,
        ))
    }

    fn idempotency(config: IdempotencyConfig, rng: Rng) -> Result<Self, ConfigError> {
        // Each key has three consecutive calls, and three more much later.
        let keys = ByMessageId::new(|call: &Call| Some((call.body() / 3 % 20).to_string()));
        let store = MemoryStore::new(MemoryStoreConfig::default().name(NAME))?;
        let layer = IdempotencyLayer::new(NAME, config, keys, DoneOnly::new(), store)?;
        let handle = AnyStoreHandle::from(layer.handle());
        Ok(Self::of(layer.single_tenant().rng(rng), |_| handle))
    }

    fn of<L, H: Into<Part>>(layer: L, handle: impl FnOnce(&L) -> H) -> Self
    where
        L: Layer<Client> + Send + Sync + 'static,
        L::Service: Service<Call, Response = u64, Error = BoxError, Future: Send + 'static>,
        L::Service: Clone + Send + Sync + 'static,
    {
        Self {
            handle: handle(&layer).into(),
            wrap: Arc::new(move |inner| Client::new(layer.layer(inner))),
            calls: Arc::default(),
        }
    }
}

impl Layer<Client> for Subject {
    type Service = Client;

    fn layer(&self, inner: Client) -> Client {
        let calls = Arc::clone(&self.calls);
        Client::new((self.wrap)(inner).map_request(move |call: Call| {
            calls.fetch_add(1, Ordering::Relaxed);
            call
        }))
    }
}

/// Classifies every error as an overload, because a throttle reacts to nothing else.
fn as_overload(result: Result<&u64, &BoxError>) -> Outcome {
    result.map_or(Outcome::Failure(Failure::overload()), |_| Outcome::Success)
}
