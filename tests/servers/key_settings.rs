//! The methods, the lease and the ceiling of a server's idempotency layer.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::routing::any;
use http::Method;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, route};
use mainstay::idempotency::{
    By, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, SingleTenant,
};
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::timeout::TimeoutLayer;
use test_support::{Events, MS, SECOND};
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

pub(crate) type Keys =
    IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, By<SingleTenant>, RequestContext>;

pub(crate) fn keys(config: IdempotencyConfig) -> Keys {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = IdempotencyLayer::http("shop", config, store);
    keys.unwrap().single_tenant()
}

/// `/N` takes N seconds.
pub(crate) fn routes() -> Router {
    let work = async |Path(seconds): Path<u32>| sleep(seconds * SECOND).await;
    Router::new().route("/{seconds}", any(work))
}

/// Returns the status, or `None` if the caller has left after `patience`.
pub(crate) async fn post(app: &Router, path: &str, key: u32, patience: Duration) -> Option<u16> {
    let request = Request::post(path).header("idempotency-key", key);
    let call = app.clone().oneshot(request.body(Body::empty()).unwrap());
    let response = timeout(patience, call).await.ok()?;
    Some(response.unwrap().status().as_u16())
}

async fn status(app: &Router, method: &str, key: Option<u32>, bytes: usize) -> u16 {
    let mut request = Request::builder().method(method).uri("/0");
    if let Some(key) = key {
        request = request.header("idempotency-key", key);
    }
    let request = request.body(Body::from(vec![0; bytes])).unwrap();
    let response = app.clone().oneshot(request).await.unwrap();
    response.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn methods_frees_put_and_delete_and_keeps_required() {
    let header = KeyHeader::new().required().body_max(8 << 20);
    let old = || keys(IdempotencyConfig::at_most_once()).prepare(header.clone());
    let with_methods = old().methods([Method::POST, Method::PATCH]);
    for (keys, with_used_key) in [(old(), 422), (with_methods, 200)] {
        let app = routes().layer(route(keys));
        assert_eq!(status(&app, "POST", None, 0).await, 400);
        assert_eq!(status(&app, "PATCH", None, 0).await, 400);
        assert_eq!(status(&app, "POST", Some(1), 2 << 20).await, 200);
        for method in ["PUT", "DELETE"] {
            assert_eq!(status(&app, method, None, 0).await, 200);
            assert_eq!(status(&app, method, Some(1), 0).await, with_used_key);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn short_lease_frees_the_key_soon_after_a_timeout() {
    let old = IdempotencyConfig::at_least_once;
    for (config, retried) in [(old(), 409), (old().lease(2 * SECOND), 504)] {
        let limit = route(TimeoutLayer::http("route", 100 * MS).unwrap());
        let app = routes().layer(limit).layer(route(keys(config)));
        assert_eq!(post(&app, "/9", 1, SECOND).await, Some(504));
        sleep(3 * SECOND).await;
        assert_eq!(post(&app, "/9", 1, SECOND).await, Some(retried));
    }
}

#[tokio::test(start_paused = true)]
async fn higher_ceiling_ends_the_warning_and_the_cut() {
    let old = IdempotencyConfig::at_most_once;
    for (config, warnings, seconds) in [(old(), 1, 0), (old().ceiling(600 * SECOND), 0, 9)] {
        let events = Events::capture();
        let app = routes().layer(route(keys(config)));
        assert_eq!(post(&app, "/320", 1, 310 * SECOND + 500 * MS).await, None);
        assert_eq!(
            events.warnings_with("still runs at its ceiling").len(),
            warnings
        );

        let start = Instant::now();
        let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
        shutdown.run().await.unwrap();
        assert_eq!(start.elapsed().as_secs(), seconds);
    }
}
