//! An app with one route, the idempotency layer and one middleware.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, Route, post};
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, ResultPolicy, route};
use mainstay::idempotency::{By, Duplicates, IdempotencyConfig, IdempotencyLayer};
use mainstay::idempotency::{MemoryStore, MemoryStoreConfig};
use tokio::time::sleep;
use tower::{Layer, Service};

/// The duration of a handler, on the paused clock.
pub const WORK: Duration = Duration::from_secs(4);

pub const RECEIPT: &str = "a receipt that is long enough to be compressed";

pub type Scope = fn(&Request) -> Option<String>;

pub type Keys = IdempotencyLayer<
    KeyHeader,
    RecordResponse<ResultPolicy>,
    MemoryStore,
    By<Scope>,
    RequestContext,
>;

/// The place of a middleware, relative to the idempotency layer.
#[derive(Clone, Copy)]
pub enum Side {
    Inside,
    Outside,
    Both,
}

/// Returns an app whose route `/orders` has `middleware` on one `side` of `keys`.
pub fn place<L>(middleware: L, side: Side, keys: Keys, handler: MethodRouter) -> Router
where
    L: Layer<Route> + Clone + Send + Sync + 'static,
    L::Service: Service<Request, Error = Infallible> + Clone + Send + Sync + 'static,
    <L::Service as Service<Request>>::Response: IntoResponse + 'static,
    <L::Service as Service<Request>>::Future: Send + 'static,
{
    let keys = route(keys);
    let handler = match side {
        Side::Inside => handler.route_layer(middleware).route_layer(keys),
        Side::Outside => handler.route_layer(keys).route_layer(middleware),
        Side::Both => handler
            .route_layer(middleware.clone())
            .route_layer(keys)
            .route_layer(middleware),
    };
    // Without `with_state`, axum applies the layers again for each request.
    Router::new().route("/orders", handler).with_state(())
}

/// Returns an idempotency layer with the settings of the guide.
pub fn keys() -> Keys {
    keys_with(IdempotencyConfig::at_most_once(), same_user)
}

/// Returns an idempotency layer whose duplicates wait for the first request.
pub fn waiting_keys() -> Keys {
    let max = Duration::from_secs(120);
    let config = IdempotencyConfig::at_most_once().duplicates(Duplicates::Wait { max });
    keys_with(config, same_user)
}

pub fn keys_with(config: IdempotencyConfig, scope: Scope) -> Keys {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = IdempotencyLayer::http("shop", config, store).unwrap();
    keys.scope(scope)
}

pub fn same_user(_: &Request) -> Option<String> {
    Some("acme".into())
}

/// Counts the runs of a handler.
#[derive(Clone, Default)]
pub struct Orders {
    pub started: Counter,
    pub finished: Counter,
}

impl Orders {
    /// Returns a handler that takes [`WORK`], and responds with a 201.
    pub fn handler(&self) -> MethodRouter {
        let orders = self.clone();
        post(async move || {
            orders.started.increment();
            sleep(WORK).await;
            orders.finished.increment();
            (StatusCode::CREATED, RECEIPT)
        })
    }
}

#[derive(Clone, Default)]
pub struct Counter(Arc<AtomicU32>);

impl Counter {
    pub fn increment(&self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    pub fn get(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }
}
