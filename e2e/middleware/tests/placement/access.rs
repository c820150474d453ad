//! A check of the caller's role. `login.rs` tests authentication.

use axum::extract::FromRequestParts;
use axum::http::{StatusCode, request::Parts};
use axum::middleware::from_extractor;
use axum::routing::post;
use tower::layer::util::Identity;

use crate::app::{Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

struct Buyer;

impl<S: Sync> FromRequestParts<S> for Buyer {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        match parts.headers.get("role") {
            Some(role) if role == "buyer" => Ok(Self),
            _ => Err(StatusCode::FORBIDDEN),
        }
    }
}

fn client(side: Side) -> Client {
    let check = from_extractor::<Buyer>();
    Client::new(place(check, side, keys(), post(StatusCode::CREATED)))
}

// Row: authentication, roles and other checks of the caller
#[tokio::test(start_paused = true)]
async fn role_check_outside_also_checks_a_duplicate() {
    let guest = client(Side::Outside);
    let buyer = guest.clone().header("role", "buyer");
    assert_eq!(buyer.send().await.status, Fresh(201));
    assert_eq!(guest.send().await.status, Fresh(403));
    assert_eq!(buyer.send().await.status, Replay(201));
}

#[tokio::test(start_paused = true)]
async fn role_check_inside_is_skipped_by_a_duplicate() {
    let guest = client(Side::Inside);
    let buyer = guest.clone().header("role", "buyer");
    assert_eq!(buyer.send().await.status, Fresh(201));
    assert_eq!(guest.send().await.status, Replay(201));
}

#[tokio::test(start_paused = true)]
async fn role_check_outside_admits_a_retry_with_the_role() {
    let guest = client(Side::Outside);
    let buyer = guest.clone().header("role", "buyer");
    assert_eq!(guest.send().await.status, Fresh(403));
    assert_eq!(buyer.send().await.status, Fresh(201));
}

#[tokio::test(start_paused = true)]
async fn role_check_inside_replays_403_to_a_retry_with_the_role() {
    let guest = client(Side::Inside);
    let buyer = guest.clone().header("role", "buyer");
    assert_eq!(guest.send().await.status, Fresh(403));
    assert_eq!(buyer.send().await.status, Replay(403));
}

#[tokio::test(start_paused = true)]
async fn extractor_of_the_handler_is_skipped_by_a_duplicate() {
    let handler = post(async |_: Buyer| StatusCode::CREATED);
    let guest = Client::new(place(Identity::new(), Side::Outside, keys(), handler));
    let buyer = guest.clone().header("role", "buyer");
    assert_eq!(buyer.send().await.status, Fresh(201));
    assert_eq!(guest.send().await.status, Replay(201));
}
