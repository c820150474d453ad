//! The idempotency layer and axum have separate limits for a request's body.

use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::routing::post;

use crate::app::{Keys, Side, keys, place};
use crate::client::Client;
use crate::client::Status::{Fresh, Replay};

const MIB: usize = 1024 * 1024;

fn app(side: Side, keys: Keys) -> Router {
    let upload = post(async |_: Bytes| StatusCode::CREATED);
    place(DefaultBodyLimit::max(4 * MIB), side, keys, upload)
}

#[tokio::test(start_paused = true)]
async fn keyed_body_over_1_mib_gets_413_despite_axums_limit() {
    for side in [Side::Inside, Side::Outside] {
        let at_limit = Client::new(app(side, keys())).body(vec![0; MIB]);
        assert_eq!(at_limit.send().await.status, Fresh(201));

        let over_limit = Client::new(app(side, keys())).body(vec![0; MIB + 1]);
        assert_eq!(over_limit.send().await.status, Fresh(413));

        let without_key = Client::without_key(app(side, keys())).body(vec![0; 4 * MIB]);
        assert_eq!(without_key.send().await.status, Fresh(201));
    }
}

#[tokio::test(start_paused = true)]
async fn body_max_raises_the_limit_of_a_keyed_body() {
    let keys = keys().body_max(3 * MIB);
    let at_limit = Client::new(app(Side::Outside, keys)).body(vec![0; 3 * MIB]);
    assert_eq!(at_limit.send().await.status, Fresh(201));
    assert_eq!(at_limit.send().await.status, Replay(201));

    let over_limit = at_limit.key("order-8").body(vec![0; 3 * MIB + 1]);
    assert_eq!(over_limit.send().await.status, Fresh(413));
}

#[tokio::test(start_paused = true)]
async fn body_max_does_not_raise_axums_limit() {
    let keys = keys().body_max(8 * MIB);
    let client = Client::new(app(Side::Outside, keys)).body(vec![0; 4 * MIB + 1]);
    assert_eq!(client.send().await.status, Fresh(413));
    assert_eq!(client.send().await.status, Replay(413));
}
