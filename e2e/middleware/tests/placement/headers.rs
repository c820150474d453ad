//! tower-http's layers that adapt a response to its request.

use axum::routing::post;
use tower_http::compression::CompressionLayer;
use tower_http::cors::CorsLayer;
use tower_http::request_id::{MakeRequestUuid, PropagateRequestIdLayer, SetRequestIdLayer};

use crate::app::{RECEIPT, Side, keys, place};
use crate::client::Client;
use crate::client::Status::Replay;

const ALLOW_ORIGIN: &str = "access-control-allow-origin";
const REQUEST_ID: &str = "x-request-id";
const ENCODING: &str = "content-encoding";

fn cors_client(side: Side) -> Client {
    let app = place(CorsLayer::permissive(), side, keys(), post(RECEIPT));
    Client::new(app).header("origin", "https://shop.example")
}

fn request_id_client(side: Side) -> Client {
    let ids = (
        SetRequestIdLayer::x_request_id(MakeRequestUuid),
        PropagateRequestIdLayer::x_request_id(),
    );
    Client::new(place(ids, side, keys(), post(RECEIPT)))
}

fn gzip_client(side: Side) -> Client {
    let app = place(CompressionLayer::new(), side, keys(), post(RECEIPT));
    Client::new(app).header("accept-encoding", "gzip")
}

// Row: CORS, request ids, compression
#[tokio::test(start_paused = true)]
async fn cors_outside_adds_its_header_to_a_replay() {
    let client = cors_client(Side::Outside);
    assert_eq!(client.send().await.headers[ALLOW_ORIGIN], "*");

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_eq!(duplicate.headers[ALLOW_ORIGIN], "*");
}

#[tokio::test(start_paused = true)]
async fn cors_inside_leaves_a_replay_without_its_header() {
    let client = cors_client(Side::Inside);
    assert_eq!(client.send().await.headers[ALLOW_ORIGIN], "*");

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_eq!(duplicate.headers.get(ALLOW_ORIGIN), None);
}

#[tokio::test(start_paused = true)]
async fn request_id_outside_gives_a_replay_its_own_id() {
    let client = request_id_client(Side::Outside);
    let first = client.send().await;

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_ne!(duplicate.headers[REQUEST_ID], first.headers[REQUEST_ID]);
}

#[tokio::test(start_paused = true)]
async fn request_id_inside_leaves_a_replay_without_an_id() {
    let client = request_id_client(Side::Inside);
    assert!(client.send().await.headers.contains_key(REQUEST_ID));

    let duplicate = client.send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_eq!(duplicate.headers.get(REQUEST_ID), None);
}

#[tokio::test(start_paused = true)]
async fn compression_outside_replays_in_the_accepted_encoding() {
    let client = gzip_client(Side::Outside);
    assert_eq!(client.send().await.headers[ENCODING], "gzip");

    let duplicate = client.header("accept-encoding", "identity").send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_eq!(duplicate.headers.get(ENCODING), None);
    assert_eq!(duplicate.body, RECEIPT);
}

#[tokio::test(start_paused = true)]
async fn compression_inside_replays_in_the_first_encoding() {
    let client = gzip_client(Side::Inside);
    let first = client.send().await;

    let duplicate = client.header("accept-encoding", "identity").send().await;
    assert_eq!(duplicate.status, Replay(200));
    assert_eq!(duplicate.headers[ENCODING], "gzip");
    assert_eq!(duplicate.body, first.body);
}
