//! The uses of a store that several engines support.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::routing::post;
use mainstay::http::RespondLayer;
use mainstay::idempotency::{
    Claim, Claimed, Fenced, IdempotencyConfig, IdempotencyLayer, Store, StoreKey, Stored,
};
use mainstay_store_tests::comeback::Part;
use tower::{ServiceBuilder, ServiceExt as _};

/// Keyed requests with the default settings. Every other call sends a request again that was
/// rejected in the outage, as its client would.
pub(crate) fn keys(store: impl Store, operations: &Arc<AtomicU64>) -> Part {
    let operations = Arc::clone(operations);
    let store = Counted { store, operations };
    let once = IdempotencyLayer::http("payments", IdempotencyConfig::default(), store);
    let layers = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(once.unwrap().single_tenant())
        .layer(mainstay::error::layer());
    let app = Router::new()
        .route("/", post(async || "paid"))
        .layer(layers);
    let rejected = Arc::new(Mutex::new(VecDeque::new()));
    Part::new("keys", move |number| {
        let app = app.clone();
        let rejected = Arc::clone(&rejected);
        async move {
            let again = rand::random_bool(0.5).then(|| rejected.lock().unwrap().pop_front());
            let key = again.flatten().unwrap_or(number);
            let request = http::Request::post("/").header("idempotency-key", key);
            let response = app.oneshot(request.body(Body::empty()).unwrap()).await;
            let body = to_bytes(response.unwrap().into_body(), 4096).await.unwrap();
            let text = String::from_utf8_lossy(&body).into_owned();
            if text.contains("store_unavailable") {
                rejected.lock().unwrap().push_back(key);
            }
            if text == "paid" { Ok(()) } else { Err(text) }
        }
    })
}

/// A store that counts its operations.
struct Counted<S> {
    store: S,
    operations: Arc<AtomicU64>,
}

impl<S> Counted<S> {
    fn count(&self) -> &S {
        self.operations.fetch_add(1, Relaxed);
        &self.store
    }
}

impl<S: Store> Store for Counted<S> {
    type Error = S::Error;

    async fn claim(&self, claim: &Claim) -> Result<Claimed, S::Error> {
        self.count().claim(claim).await
    }

    fn may_have_granted(&self, claim: &Claim) -> bool {
        self.store.may_have_granted(claim)
    }

    fn time_queued(&self, claim: &Claim) -> Duration {
        self.store.time_queued(claim)
    }

    async fn renew(&self, claim: &Claim) -> Result<Fenced, S::Error> {
        self.count().renew(claim).await
    }

    async fn finish(&self, claim: &Claim, result: Stored) -> Result<Fenced, S::Error> {
        self.count().finish(claim, result).await
    }

    async fn release(&self, claim: &Claim) -> Result<Fenced, S::Error> {
        self.count().release(claim).await
    }

    async fn purge(&self, key: &StoreKey) -> Result<bool, S::Error> {
        self.count().purge(key).await
    }
}
