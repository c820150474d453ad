//! A middleware checks that a cart exists, and the checkout deletes that cart.

use std::sync::{Arc, Mutex};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request_with_state;
use axum::routing::post;

use crate::app::{Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

type Cart = Arc<Mutex<Option<&'static str>>>;

async fn require_cart(State(cart): State<Cart>, request: Request) -> Result<Request, StatusCode> {
    match *cart.lock().unwrap() {
        Some(_) => Ok(request),
        None => Err(StatusCode::NOT_FOUND),
    }
}

async fn check_out(State(cart): State<Cart>) -> StatusCode {
    *cart.lock().unwrap() = None;
    StatusCode::CREATED
}

fn client(side: Side) -> Client {
    let cart = Arc::new(Mutex::new(Some("tea")));
    let check = map_request_with_state(Arc::clone(&cart), require_cart);
    Client::new(place(check, side, keys(), post(check_out).with_state(cart)))
}

// Row: a check of data that the handler changes
#[tokio::test(start_paused = true)]
async fn cart_check_inside_lets_a_duplicate_get_the_replay() {
    let client = client(Side::Inside);
    assert_eq!(client.send().await.status, Fresh(201));
    assert_eq!(client.send().await.status, Replay(201));

    let next_checkout = client.key("order-8");
    assert_eq!(next_checkout.send().await.status, Fresh(404));
}

#[tokio::test(start_paused = true)]
async fn cart_check_outside_gives_a_duplicate_404() {
    let client = client(Side::Outside);
    assert_eq!(client.send().await.status, Fresh(201));
    assert_eq!(client.send().await.status, Fresh(404));
}
