//! Checks of the log, and a server's idempotency layer and requests.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::request::Builder;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext};
use mainstay::idempotency::{
    By, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, SingleTenant,
};
use test_support::Events;
use tokio::sync::{Mutex, MutexGuard};
use tower::ServiceExt as _;

/// Asserts that there is exactly one warning, and that it has all these texts.
#[track_caller]
pub(crate) fn assert_warned(events: &Events, texts: &[&str]) {
    let warnings = events.warnings_with("");
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    for text in texts {
        assert!(warnings[0].contains(text), "{text}: {warnings:#?}");
    }
}

#[track_caller]
pub(crate) fn assert_silent(events: &Events) {
    assert_eq!(events.warnings_with(""), [""; 0]);
}

/// Keeps other tests from reading keys, because their reads can delay a warning.
pub(crate) async fn alone() -> MutexGuard<'static, ()> {
    static KEYS: Mutex<()> = Mutex::const_new(());
    KEYS.lock().await
}

pub(crate) type Once =
    IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, By<SingleTenant>, RequestContext>;

pub(crate) fn store() -> MemoryStore {
    MemoryStore::new(MemoryStoreConfig::default()).unwrap()
}

pub(crate) fn once() -> Once {
    let layer = IdempotencyLayer::http("keys", IdempotencyConfig::at_most_once(), store());
    layer.unwrap().single_tenant()
}

pub(crate) fn keyed(path: &str, key: u32) -> Builder {
    Request::post(path).header("idempotency-key", key)
}

/// Returns the status of the response.
pub(crate) async fn send(app: &Router, request: Builder) -> u16 {
    let response = app.clone().oneshot(request.body(Body::empty()).unwrap());
    response.await.unwrap().status().as_u16()
}

pub(crate) async fn in_another_task(request: Request, next: Next) -> Response {
    tokio::spawn(next.run(request)).await.unwrap()
}
