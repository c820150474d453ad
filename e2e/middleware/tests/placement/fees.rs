//! A middleware that charges a fee for each call.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request_with_state;
use axum::routing::post;

use crate::app::{Counter, Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

async fn charge(State(fees): State<Counter>, request: Request) -> Request {
    fees.increment();
    request
}

async fn fees_after_two_duplicates(side: Side) -> u32 {
    let fees = Counter::default();
    let billing = map_request_with_state(fees.clone(), charge);
    let client = Client::new(place(billing, side, keys(), post(StatusCode::CREATED)));
    assert_eq!(client.send().await.status, Fresh(201));
    assert_eq!(client.send().await.status, Replay(201));
    assert_eq!(client.send().await.status, Replay(201));
    fees.get()
}

// Row: an effect of its own, such as a fee for each call
#[tokio::test(start_paused = true)]
async fn fee_inside_is_charged_once() {
    assert_eq!(fees_after_two_duplicates(Side::Inside).await, 1);
}

#[tokio::test(start_paused = true)]
async fn fee_outside_is_charged_for_each_duplicate() {
    assert_eq!(fees_after_two_duplicates(Side::Outside).await, 3);
}
