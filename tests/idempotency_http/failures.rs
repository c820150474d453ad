//! Keyed handlers that fail, and the routes that need a key.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use http::{Request, Response, StatusCode};
use mainstay::grpc::ByCode;
use mainstay::http::{ByStatus, KeyHeader, RecordResponse, ResultPolicy, Verdict, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, release_key};
use mainstay::stack::{CallError, Part, Stack};
use mainstay::{Classify as _, Executed, Outcome, Pushback};
use test_support::SECOND;
use tower::{BoxError, ServiceExt as _};

use super::app::{RunCounter, app, layer, send, store, with_key};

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
async fn returned_rejection_makes_the_outcome_unknown_at_once() {
    let runs = RunCounter::default();
    let app = shop(&runs, false);
    let first = send(&app, with_key("/", "k", "")).await;
    assert_eq!((first.status, first.is_replay()), (503, false));
    for wait in [0, 1, 30, 80_000] {
        tokio::time::sleep(wait * SECOND).await;
        let again = send(&app, with_key("/", "k", "")).await;
        assert_eq!((again.status, again.is_replay()), (409, false));
        assert!(String::from_utf8_lossy(&again.body).contains("outcome_unknown"));
    }
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn policy_at_most_once_allows_no_takeover_after_a_503() {
    let runs = RunCounter::default();
    let app = app(&runs, |_| {
        let once = IdempotencyLayer::http("shop", IdempotencyConfig::at_least_once(), store());
        let capture = RecordResponse::new(ResultPolicy::at_most_once());
        once.unwrap().capture(capture)
    });
    for status in [503, 409] {
        assert_eq!(send(&app, with_key("/busy", "k", "")).await.status, status);
        tokio::time::sleep(600 * SECOND).await;
    }
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn stored_503_is_still_replayed() {
    let (runs, store) = (RunCounter::default(), store());
    let keeps = ResultPolicy::default().status(StatusCode::SERVICE_UNAVAILABLE, Verdict::Keep);
    for (policy, is_replay) in [(keeps, false), (ResultPolicy::default(), true)] {
        let app = app(&runs, |_| {
            let once = IdempotencyLayer::http("shop", IdempotencyConfig::default(), store.clone());
            once.unwrap().capture(RecordResponse::new(policy))
        });
        let response = send(&app, with_key("/busy", "k", "")).await;
        assert_eq!((response.status, response.is_replay()), (503, is_replay));
    }
    assert_eq!(runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn client_stops_at_the_first_replay_of_a_failure() {
    let (runs, requests) = (RunCounter::default(), RunCounter::default());
    let ran = runs.clone();
    let fail = move || async move {
        ran.count_run();
        StatusCode::INTERNAL_SERVER_ERROR
    };
    let once = route(layer().single_tenant());
    let app = Router::new().route("/", post(fail).layer(once));
    let counted = requests.clone();
    let transport = tower::service_fn(move |request: Request<String>| {
        counted.count_run();
        app.clone().oneshot(request.map(Body::from))
    });
    let client = Stack::client("shop").retry(8).build().unwrap();
    let client = client.service(transport);
    for sent in [2, 3] {
        let request = Request::post("/").header("idempotency-key", "k");
        let call = client.clone().oneshot(request.body(String::new()).unwrap());
        assert_eq!(call.await.unwrap().status(), 500);
        assert_eq!((requests.count(), runs.count()), (sent, 1));
    }
}

#[test]
fn stored_wait_of_a_replay_is_ignored() {
    let replay = |status: u16, code: &str| {
        let response = Response::builder().status(status);
        let response = response.header("idempotency-replayed", "true");
        let response = response.header("retry-after", "30");
        let response = response.header("grpc-retry-pushback-ms", "30000");
        response.header("grpc-status", code).body(()).unwrap()
    };
    let http = |status| ByStatus.classify(Ok::<_, &BoxError>(&replay(status, "0")));
    let grpc = |code| ByCode::default().classify(Ok::<_, &BoxError>(&replay(200, code)));
    for outcome in [http(429), http(500), http(503), grpc("8"), grpc("14")] {
        let pushback = outcome.failure().unwrap().requested_pushback();
        assert_eq!(pushback, Pushback::Never);
    }
    assert_eq!([http(403), http(409), grpc("10")], [Outcome::Success; 3]);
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
