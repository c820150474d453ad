//! A retry layer inside an idempotency layer, which takes the claimed key as its permission.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use mainstay::context::Ambient;
use mainstay::http::{ByStatus, ReplayBodyLayer, RequestContext, SafeMethods, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::Stack;
use tower::{ServiceExt as _, service_fn};

use crate::fixtures::{alone, assert_silent, assert_warned, keyed, once, send, store};
use crate::support::Events;

const TEXTS: &[&str] = &[
    "can run a handler twice for one key",
    "name=inner",
    "`ignore_keys()`",
    "A proxy to a server that checks the key needs no change",
];

fn retry(config: impl Into<RetryConfig>) -> RetryLayer<ByStatus, SafeMethods, RequestContext> {
    RetryLayer::http("inner", config).unwrap()
}

/// Returns a healthy handler inside a retry layer.
macro_rules! retried {
    ($retry:expr) => {
        Router::new()
            .fallback(async || ())
            .layer(route((ReplayBodyLayer::new(), $retry)))
    };
}

/// Sends three keyed POSTs, and returns the log.
async fn log_of(app: Router) -> Events {
    let _alone = alone().await;
    let events = Events::capture();
    for key in 0..3 {
        assert_eq!(send(&app, keyed("/", key)).await, 200);
    }
    events
}

#[tokio::test(start_paused = true)]
async fn first_keyed_write_warns_before_any_failure() {
    let _alone = alone().await;
    let events = Events::capture();
    let app = retried!(retry(3)).layer(route(once()));
    assert_eq!(send(&app, Request::post("/")).await, 200);
    assert_eq!(send(&app, keyed("/", 1).method("GET")).await, 200);
    assert_silent(&events);
    for key in 2..5 {
        assert_eq!(send(&app, keyed("/", key)).await, 200);
        assert_warned(&events, TEXTS);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_inside_a_server_stack_warns() {
    let stack = Stack::server("shop").idempotency(once()).build().unwrap();
    assert_warned(&log_of(retried!(retry(3)).layer(stack)).await, TEXTS);
}

#[tokio::test(start_paused = true)]
async fn retry_with_another_context_warns() {
    let app = retried!(retry(3).context(Ambient)).layer(route(once()));
    assert_warned(&log_of(app).await, TEXTS);
}

#[tokio::test(start_paused = true)]
async fn list_of_methods_warns_unless_it_has_post() {
    let app = |method| retried!(retry(3).retry_methods([method]).unwrap()).layer(route(once()));
    assert_warned(&log_of(app("GET")).await, TEXTS);
    assert_silent(&log_of(app("POST")).await);
    assert_silent(&log_of(app("*")).await);
}

#[tokio::test(start_paused = true)]
async fn layer_that_cannot_retry_the_write_is_silent() {
    let off = RetryConfig::default().enabled(false);
    for layer in [retry(3).ignore_keys(), retry(1), retry(off)] {
        assert_silent(&log_of(retried!(layer).layer(route(once()))).await);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_without_an_outer_at_most_once_is_silent() {
    let layer = IdempotencyLayer::http("keys", IdempotencyConfig::at_least_once(), store());
    let at_least_once = route(layer.unwrap().single_tenant());
    assert_silent(&log_of(retried!(retry(3)).layer(at_least_once)).await);
    assert_silent(&log_of(retried!(retry(3))).await);

    let layers = route((ReplayBodyLayer::new(), retry(3), once()));
    assert_silent(&log_of(Router::new().fallback(async || ()).layer(layers)).await);
}

#[tokio::test(start_paused = true)]
async fn client_stack_that_forwards_the_request_is_silent() {
    let bank = service_fn(async |_| Ok::<_, Infallible>(Response::new(Body::empty())));
    let client = Stack::client("bank").build().unwrap().service(bank);
    let forward = async move |request: Request| {
        let response = client.oneshot(request.map(|_| String::new())).await;
        response.unwrap().status()
    };
    assert_silent(&log_of(Router::new().fallback(forward).layer(route(once()))).await);
}
