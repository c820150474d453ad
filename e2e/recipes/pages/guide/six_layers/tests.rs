use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use axum::{Router, body::Body, extract::Request, routing::any};
use http::StatusCode;
use mainstay::retry::{Nested, RetryConfig};
use mainstay::stack::Stack;
use tokio::time::sleep;
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::{User, six_layers};
use crate::guide::shut_down;
use crate::handlers::send;
use crate::ms;

/// Sends a request with a key to a handler that fails after `time`, and then shuts down. Returns
/// the status, and the number of handlers that have finished.
async fn run(method: &str, time: Duration) -> (u16, u32) {
    let runs = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&runs);
    let fail = async move || {
        sleep(time).await;
        counter.fetch_add(1, SeqCst);
        StatusCode::BAD_GATEWAY
    };
    let app = six_layers(Router::new().route("/", any(fail))).unwrap();
    let request = Request::builder()
        .method(method)
        .extension(User("acme".into()));
    let request = request.header("idempotency-key", "order-1");
    let response = send(&app, request.body(Body::empty()).unwrap()).await;
    // A retry of the POST would get a replay.
    assert!(!response.headers().contains_key("idempotency-replayed"));
    shut_down().await;
    (response.status().as_u16(), runs.load(SeqCst))
}

#[tokio::test(start_paused = true)]
async fn get_is_retried_and_keyed_post_is_not() {
    assert_eq!(run("GET", ms(1)).await, (502, 2));
    assert_eq!(run("POST", ms(1)).await, (502, 1));
}

#[tokio::test(start_paused = true)]
async fn timeout_and_shutdown_let_a_keyed_post_finish() {
    assert_eq!(run("GET", ms(5000)).await, (504, 0));
    assert_eq!(run("POST", ms(5000)).await, (504, 1));
}

/// Returns the number of attempts of a handler's client stack, whose service always fails.
async fn outgoing_attempts(method: &str, retry: RetryConfig) -> u32 {
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&attempts);
    let down = service_fn(move |_: Request<String>| {
        counter.fetch_add(1, SeqCst);
        let response = http::Response::builder().status(502).body(String::new());
        std::future::ready(response.map_err(std::io::Error::other))
    });
    let stack = Stack::client("prices").retry(retry).build().unwrap();
    let prices = stack.layer(down);
    let handler = move || async move {
        let response = prices.oneshot(Request::new(String::new())).await;
        response.unwrap().status()
    };
    let app = six_layers(Router::new().route("/", any(handler))).unwrap();
    let request = Request::builder()
        .method(method)
        .extension(User("acme".into()));
    let request = request.header("idempotency-key", "order-1");
    send(&app, request.body(Body::empty()).unwrap()).await;
    attempts.load(SeqCst)
}

#[tokio::test(start_paused = true)]
async fn client_of_a_handler_retries_only_with_nested_retry() {
    for (retry, in_post, in_get) in [
        (RetryConfig::default(), 1, 2),
        (RetryConfig::default().nested(Nested::Retry), 3, 6),
        (RetryConfig::from(2).nested(Nested::Retry), 2, 4),
    ] {
        assert_eq!(outgoing_attempts("POST", retry.clone()).await, in_post);
        assert_eq!(outgoing_attempts("GET", retry).await, in_get);
    }
}
