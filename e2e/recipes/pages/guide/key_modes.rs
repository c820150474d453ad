//! The two modes of idempotency keys, and the responses to duplicates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::{Router, body::Body, extract::Request, routing::post};
use http::StatusCode;
use mainstay::http::route;
use mainstay::idempotency::{self, IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::stack::Stack;
use tokio::time::sleep;

use crate::handlers::send;
use crate::ms;

/// Returns a server whose handler takes a second, and fails in its first `failures` runs.
fn app(config: IdempotencyConfig, failures: u32) -> (Router, Arc<AtomicU32>) {
    let runs = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&runs);
    let order = async move || {
        sleep(ms(1000)).await;
        if count.fetch_add(1, Relaxed) < failures {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        StatusCode::CREATED
    };
    let store = MemoryStore::default();
    let keys = IdempotencyLayer::http("shop", config, store).unwrap();
    let order = post(order).route_layer(route(keys.single_tenant()));
    (Router::new().route("/", order), runs)
}

async fn order(app: &Router, item: &'static str) -> u16 {
    let request = Request::post("/").header("idempotency-key", "order-7");
    let response = send(app, request.body(Body::from(item)).unwrap()).await;
    response.status().as_u16()
}

#[tokio::test(start_paused = true)]
async fn failed_request_runs_again_only_with_at_least_once() {
    for (config, statuses, expected_runs) in [
        (IdempotencyConfig::default(), [500, 500, 500], 1),
        (IdempotencyConfig::at_most_once(), [500, 500, 500], 1),
        (IdempotencyConfig::at_least_once(), [500, 201, 201], 2),
    ] {
        let (app, runs) = app(config, 1);
        for status in statuses {
            assert_eq!(order(&app, "tea").await, status);
        }
        assert_eq!(runs.load(Relaxed), expected_runs);
    }
}

#[tokio::test(start_paused = true)]
async fn same_key_with_another_body_gets_a_422() {
    let (app, _) = app(IdempotencyConfig::default(), 0);
    assert_eq!(order(&app, "tea").await, 201);
    assert_eq!(order(&app, "milk").await, 422);
}

#[tokio::test(start_paused = true)]
async fn early_duplicate_gets_a_409_unless_it_may_wait() {
    let waiting =
        |max| IdempotencyConfig::default().duplicates(idempotency::Duplicates::Wait { max });
    for (config, status) in [
        (IdempotencyConfig::default(), 409),
        (waiting(ms(500)), 409),
        (waiting(ms(2000)), 201),
    ] {
        let (app, runs) = app(config, 0);
        let statuses = tokio::join!(biased; order(&app, "tea"), order(&app, "tea"));
        assert_eq!(statuses, (201, status));
        assert_eq!(runs.load(Relaxed), 1);
    }
}

/// The forms of "Keys on the whole stack" in `docs/middleware.md`.
#[tokio::test(start_paused = true)]
async fn only_a_layer_around_the_router_covers_its_fallback() {
    let keys = || {
        let config = IdempotencyConfig::at_most_once();
        let keys = IdempotencyLayer::http("shop", config, MemoryStore::default());
        keys.unwrap().single_tenant()
    };
    let stack = || Stack::server("shop").idempotency(keys()).build().unwrap();
    let routes = || Router::new().route("/other", post(async || ()));
    let writing = || routes().fallback(async || StatusCode::CREATED);
    // The second request has another body, so it gets a 422 only if the key was stored.
    for (app, statuses) in [
        (writing().route_layer(route(keys())), [201, 201]),
        (writing().layer(stack()), [201, 422]),
        (routes().route_layer(stack()), [404, 404]),
        (routes().layer(stack()), [404, 422]),
    ] {
        assert_eq!(
            [order(&app, "tea").await, order(&app, "milk").await],
            statuses
        );
    }
}
