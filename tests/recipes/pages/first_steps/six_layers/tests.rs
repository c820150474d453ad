use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use axum::{Router, body::Body, extract::Request, routing::any};
use http::StatusCode;
use mainstay::stack::Registry;
use tokio::time::sleep;

use super::six_layers;
use crate::first_steps::shut_down;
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
    let registry = Registry::new();
    let app = six_layers(Router::new().route("/", any(fail)), &registry).unwrap();
    let request = Request::builder().method(method);
    let request = request.header("idempotency-key", "order-1");
    let response = send(&app, request.body(Body::empty()).unwrap()).await;
    // A retry of the POST would get a replay.
    assert!(!response.headers().contains_key("idempotency-replayed"));
    shut_down(&registry).await;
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
