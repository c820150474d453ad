//! A rate limit or a bulkhead on the route.

use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::post;
use mainstay::bulkhead::BulkheadLayer;
use mainstay::http::route;
use mainstay::idempotency::IdempotencyConfig;
use mainstay::rate::{Rate, RateLayer};
use tokio::time::sleep;

use crate::app::{Keys, Orders, Side, WORK, keys, keys_with, place, same_user};
use crate::client::Client;
use crate::client::Status::Fresh;

/// Returns a client that was rejected, and has waited until the limit permits its retry.
async fn rejected_client(side: Side, keys: Keys) -> Client {
    let limit = route(RateLayer::http("orders", Rate::per_second(1)).unwrap());
    let client = Client::new(place(limit, side, keys, post(StatusCode::CREATED)));
    let earlier = client.clone().key("order-6");
    assert_eq!(earlier.send().await.status, Fresh(201));
    assert_eq!(client.send().await.status, Fresh(429));
    sleep(Duration::from_secs(2)).await;
    client
}

// Row: rate limits and mainstay's bulkhead, which reject requests
#[tokio::test(start_paused = true)]
async fn rate_limit_outside_lets_the_retry_run() {
    let client = rejected_client(Side::Outside, keys()).await;
    assert_eq!(client.send().await.status, Fresh(201));
}

#[tokio::test(start_paused = true)]
async fn rate_limit_inside_uses_up_the_key() {
    let client = rejected_client(Side::Inside, keys()).await;
    assert_eq!(client.send().await.status, Fresh(409));
}

#[tokio::test(start_paused = true)]
async fn rate_limit_inside_at_least_once_lets_the_retry_run() {
    let keys = keys_with(IdempotencyConfig::at_least_once(), same_user);
    let client = rejected_client(Side::Inside, keys).await;
    assert_eq!(client.send().await.status, Fresh(201));
}

#[tokio::test(start_paused = true)]
async fn full_bulkhead_uses_up_the_key_only_inside() {
    for (side, retry) in [(Side::Outside, Fresh(201)), (Side::Inside, Fresh(409))] {
        let bulkhead = route(BulkheadLayer::http("orders", 1).unwrap());
        let client = Client::new(place(bulkhead, side, keys(), Orders::default().handler()));
        let earlier = client.clone().key("order-6");
        let (_, rejected) = tokio::join!(earlier.send(), async {
            sleep(WORK / 2).await;
            client.send().await
        });
        assert_eq!(rejected.status, Fresh(503));
        assert_eq!(client.send().await.status, retry);
    }
}
