//! Callers that send many idempotency keys into an outage of the server.

use std::ops::Range;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures::{StreamExt as _, stream};
use http::{Request, StatusCode};
use mainstay::stack::{Preset, Stack};
use tokio::time::{Instant, sleep};
use tower::ServiceExt as _;

use super::app::layer;
use crate::support::{MS, SECOND};

/// Returns a server whose handler responds with `status` during the `outage`.
fn bank(status: StatusCode, outage: Range<Duration>) -> Router {
    let began = Instant::now();
    let pay = async move || {
        sleep(20 * MS).await;
        if outage.contains(&began.elapsed()) {
            status
        } else {
            StatusCode::OK
        }
    };
    let once = mainstay::http::route(layer().single_tenant());
    Router::new().route("/", post(pay)).layer(once)
}

fn payment(order: u32) -> Request<String> {
    let request = Request::post("/").header("idempotency-key", order);
    request.body(String::new()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn keys_of_an_old_outage_do_not_open_the_circuit() {
    let bank = bank(StatusCode::SERVICE_UNAVAILABLE, Duration::ZERO..60 * SECOND);
    for order in 0..100 {
        bank.clone().oneshot(payment(order)).await.unwrap();
    }
    sleep(60 * SECOND).await;
    let client = Stack::client("bank").build().unwrap().service(bank);
    for order in 0..=100 {
        let response = client.clone().oneshot(payment(order)).await.unwrap();
        assert_eq!(response.status(), if order < 100 { 409 } else { 200 });
    }
}

#[tokio::test(start_paused = true)]
async fn batch_slows_down_while_an_overload_blocks_its_keys() {
    for status in [
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::SERVICE_UNAVAILABLE,
    ] {
        let stack = Stack::preset(Preset::Batch, "bank").build().unwrap();
        let client = stack.service(bank(status, 200 * MS..60 * SECOND));
        let calls = stream::iter(0..400).map(|order| client.clone().oneshot(payment(order)));
        let results: Vec<_> = calls.buffer_unordered(10).collect().await;
        let responses = results.into_iter().flatten();
        let paid = responses.filter(|it| it.status() == 200).count();
        assert!(paid >= 340, "{status}: {paid}");
    }
}
