//! Timeouts that expire in the middle of the handler.

use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::post;
use mainstay::idempotency::IdempotencyConfig;
use mainstay::stack::Stack;
use tokio::time::sleep;
use tower_http::timeout::TimeoutLayer;

use crate::app::{Counter, Orders, Side, WORK, keys, keys_with, place, same_user};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

const HOUR: Duration = Duration::from_hours(1);

fn timeout() -> TimeoutLayer {
    TimeoutLayer::with_status_code(StatusCode::REQUEST_TIMEOUT, WORK / 2)
}

fn client_of_stack(side: Side, orders: &Orders) -> Client {
    let stack = Stack::server("shop").timeout(WORK / 2).build().unwrap();
    Client::new(place(stack, side, keys(), orders.handler()))
}

// Row: timeouts, and `Stack::server`, which has one
#[tokio::test(start_paused = true)]
async fn timeout_outside_lets_the_retry_get_the_result() {
    let orders = Orders::default();
    let client = Client::new(place(timeout(), Side::Outside, keys(), orders.handler()));
    assert_eq!(client.send().await.status, Fresh(408));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(orders.started.get(), 1);
    assert_eq!(orders.finished.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn timeout_inside_stops_the_work_and_the_retry_gets_409() {
    let orders = Orders::default();
    let client = Client::new(place(timeout(), Side::Inside, keys(), orders.handler()));
    assert_eq!(client.send().await.status, Fresh(408));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Fresh(409));
    assert_eq!(orders.started.get(), 1);
    assert_eq!(orders.finished.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn timeout_inside_at_least_once_starts_the_work_again() {
    let orders = Orders::default();
    let keys = keys_with(IdempotencyConfig::at_least_once(), same_user);
    let client = Client::new(place(timeout(), Side::Inside, keys, orders.handler()));
    assert_eq!(client.send().await.status, Fresh(408));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Fresh(408));
    assert_eq!(orders.started.get(), 2);
    assert_eq!(orders.finished.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn stack_outside_lets_the_retry_get_the_result() {
    let orders = Orders::default();
    let client = client_of_stack(Side::Outside, &orders);
    assert_eq!(client.send().await.status, Fresh(504));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(orders.started.get(), 1);
    assert_eq!(orders.finished.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn stack_inside_stops_the_work_and_replays_its_504() {
    let orders = Orders::default();
    let client = client_of_stack(Side::Inside, &orders);
    assert_eq!(client.send().await.status, Fresh(504));
    sleep(WORK).await;
    assert_eq!(client.send().await.status, Replay(504));
    assert_eq!(orders.started.get(), 1);
    assert_eq!(orders.finished.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn outer_timeout_stops_only_a_handler_without_a_key() {
    let finished = Counter::default();
    let counter = finished.clone();
    let handler = post(async move || {
        sleep(HOUR).await;
        counter.increment();
    });
    let stack = Stack::server("shop").build().unwrap();
    let client = Client::without_key(place(stack, Side::Outside, keys(), handler));

    assert_eq!(client.send().await.status, Fresh(504));
    sleep(HOUR).await;
    assert_eq!(finished.get(), 0);

    let client = client.key("order-7");
    assert_eq!(client.send().await.status, Fresh(504));
    sleep(HOUR).await;
    assert_eq!(finished.get(), 1);
}
