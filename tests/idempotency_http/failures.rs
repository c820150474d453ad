//! Keyed handlers that fail, and the routes that need a key.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use http::{Request, StatusCode};
use mainstay::Executed;
use mainstay::http::{KeyHeader, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, release_key};
use mainstay::stack::{CallError, Part, Stack};

use super::app::{RunCounter, layer, send, store, with_key};
use crate::support::SECOND;

/// Returns a shop whose bank is down. With `releases`, its handler frees the key of a call that
/// was not sent.
fn shop(runs: &RunCounter, releases: bool) -> Router {
    let (bank, runs) = (Stack::plain_client("bank").build().unwrap(), runs.clone());
    for part in bank.handle().parts() {
        if let Part::Breaker(breaker) = part {
            breaker.force_open();
        }
    }
    let pay = move || async move {
        runs.count_run();
        let charge = bank.run(async || io::Result::Ok("paid")).await;
        let is_unsent = |error: &CallError<_>| error.executed() == Executed::No;
        if releases && charge.as_ref().is_err_and(is_unsent) {
            release_key();
        }
        charge
    };
    let stack = Stack::server("shop").idempotency(layer().single_tenant());
    let app = Router::new().route("/", post(pay));
    app.layer(stack.build().unwrap())
}

#[tokio::test(start_paused = true)]
async fn returned_error_is_stored_and_replayed() {
    let runs = RunCounter::default();
    let app = shop(&runs, false);
    let first = send(&app, with_key("/", "k", "")).await;
    assert_eq!((first.status, first.is_replay()), (503, false));
    for wait in [0, 1, 30, 80_000] {
        tokio::time::sleep(wait * SECOND).await;
        let again = send(&app, with_key("/", "k", "")).await;
        assert!(again.is_replay());
        assert_eq!((again.status, &again.body), (503, &first.body));
    }
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn released_key_lets_the_next_request_run() {
    let runs = RunCounter::default();
    let app = shop(&runs, true);
    let without_key = Request::post("/").body(Body::empty()).unwrap();
    for request in [with_key("/", "k", ""), with_key("/", "k", ""), without_key] {
        let response = send(&app, request).await;
        assert_eq!((response.status, response.is_replay()), (503, false));
    }
    assert_eq!(runs.count(), 3);
}

#[tokio::test(start_paused = true)]
async fn key_is_required_only_on_its_route() {
    let once = layer().prepare(KeyHeader::new().required()).single_tenant();
    let app = Router::new()
        .route(
            "/payments",
            post(async || StatusCode::CREATED).layer(route(once)),
        )
        .route("/login", post(async || StatusCode::OK))
        .layer(Stack::server("shop").build().unwrap());
    for (path, status) in [("/payments", 400), ("/login", 200)] {
        let request = Request::post(path).body(Body::empty()).unwrap();
        assert_eq!(send(&app, request).await.status, status);
    }
    assert_eq!(send(&app, with_key("/payments", "k", "")).await.status, 201);
}

#[tokio::test(start_paused = true)]
async fn replicas_share_keys_only_under_one_name() {
    let store = store();
    for (name, is_replay) in [("payments", false), ("payments", true), ("pod-2", false)] {
        let once = IdempotencyLayer::http(name, IdempotencyConfig::default(), store.clone());
        let once = route(once.unwrap().single_tenant());
        let app = Router::new().route("/", post(async || "paid").layer(once));
        let response = send(&app, with_key("/", "k", "")).await;
        assert_eq!(response.is_replay(), is_replay, "{name}");
    }
}
