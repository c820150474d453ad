//! The server stack, with a store that outlives its process.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::error;
use mainstay::http::{ReadBody, RespondLayer};
use mainstay::idempotency::{
    Claim, Claimed, Fenced, IdempotencyConfig, IdempotencyLayer, MemoryStore, Store, StoreKey,
    Stored,
};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tokio::sync::watch;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder};

use crate::handler::Handlers;

pub(crate) type Sent = Request<Full<Bytes>>;
pub(crate) type Service = BoxCloneSyncService<Sent, Response<ReadBody<Full<Bytes>>>, Infallible>;

/// A process of the server. After it is killed, its handlers stop and its store operations never
/// arrive.
pub(crate) struct Server {
    pub(crate) service: Service,
    alive: watch::Sender<bool>,
}

/// The configuration of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerConfig {
    pub(crate) config: IdempotencyConfig,
    /// True if `error::layer()` stands above the handler and separates its errors from those of
    /// layers.
    pub(crate) has_error_layer: bool,
    /// The limit of a timeout layer above the handler. It drops a handler that takes longer.
    pub(crate) limit: Duration,
    pub(crate) concurrency: u32,
}

impl ServerConfig {
    pub(crate) const fn new(config: IdempotencyConfig) -> Self {
        Self {
            config,
            has_error_layer: true,
            limit: Duration::from_secs(600),
            concurrency: 100,
        }
    }
}

impl Server {
    pub(crate) fn start(
        server_config: ServerConfig,
        handlers: &Handlers,
        store: &MemoryStore,
    ) -> Self {
        let (alive, alive_receiver) = watch::channel(true);
        let store = StoreConnection(store.clone(), alive_receiver.clone());
        let idempotency = IdempotencyLayer::http("payments", server_config.config, store).unwrap();
        let limit = TimeoutConfig::default().limit(server_config.limit);
        let limits = BulkheadConfig::default().concurrency(server_config.concurrency);
        let inside = ServiceBuilder::new()
            .layer(BulkheadLayer::http("handlers", limits).unwrap())
            .layer(TimeoutLayer::http("handlers", limit).unwrap());
        let handlers = handlers.clone();
        let handler = tower::service_fn(move |request: Request<ReadBody<Full<Bytes>>>| {
            let payment = request.headers()["x-payment"].to_str().unwrap();
            handlers
                .clone()
                .pay(payment.parse().unwrap(), alive_receiver.clone())
        });
        let stack = ServiceBuilder::new()
            .layer(RespondLayer::new())
            .layer(idempotency.single_tenant())
            .layer(inside);
        let service = if server_config.has_error_layer {
            BoxCloneSyncService::new(stack.layer(error::layer()).service(handler))
        } else {
            BoxCloneSyncService::new(stack.service(handler))
        };
        Self { service, alive }
    }

    pub(crate) fn kill(&self) {
        self.alive.send_replace(false);
    }

    pub(crate) fn alive_receiver(&self) -> watch::Receiver<bool> {
        self.alive.subscribe()
    }
}

/// Waits until the process is killed.
pub(crate) async fn killed(mut alive_receiver: watch::Receiver<bool>) {
    drop(alive_receiver.wait_for(|alive| !alive).await);
}

/// The connection of a process to the store.
struct StoreConnection(MemoryStore, watch::Receiver<bool>);

impl StoreConnection {
    async fn alive(&self) -> Result<(), BoxError> {
        if *self.1.borrow() {
            return Ok(());
        }
        std::future::pending().await
    }
}

impl Store for StoreConnection {
    type Error = BoxError;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, BoxError> {
        self.alive().await?;
        Ok(self.0.claim(claim).await?)
    }

    async fn renew(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        self.alive().await?;
        Ok(self.0.renew(claim).await?)
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, BoxError> {
        self.alive().await?;
        Ok(self.0.finish(claim, result).await?)
    }

    async fn release(&self, claim: &Claim) -> Result<Fenced, BoxError> {
        self.alive().await?;
        Ok(self.0.release(claim).await?)
    }

    async fn purge(&self, key: &StoreKey) -> Result<bool, BoxError> {
        self.alive().await?;
        Ok(self.0.purge(key).await?)
    }
}
