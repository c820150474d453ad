use std::net::SocketAddr;

use axum::Router;
use axum::extract::{ConnectInfo, Request};

use super::protect;
use crate::handlers::{request, routes, send, status_and_text, status_of_drained_upload};
use crate::ms;

fn from(peer: Option<&str>) -> Request {
    let mut request = request("/ok");
    if let Some(peer) = peer {
        let peer = SocketAddr::new(peer.parse().unwrap(), 1);
        request.extensions_mut().insert(ConnectInfo(peer));
    }
    request
}

/// Returns how many of ten requests pass.
async fn admitted(app: &Router, peer: Option<&str>) -> u32 {
    let mut count = 0;
    for _ in 0..10 {
        count += u32::from(send(app, from(peer)).await.status() == 200);
    }
    count
}

#[tokio::test(start_paused = true)]
async fn each_address_gets_a_burst_and_then_one_in_two_seconds() {
    let app = protect(routes()).unwrap();
    assert_eq!(admitted(&app, Some("192.0.2.1")).await, 5);
    assert_eq!(admitted(&app, Some("192.0.2.2")).await, 5);
    tokio::time::sleep(ms(2000)).await;
    assert_eq!(admitted(&app, Some("192.0.2.1")).await, 1);

    let response = send(&app, from(Some("192.0.2.1"))).await;
    assert_eq!(response.headers()["retry-after"], "2");
    let json = r#"{"error":"too many requests"}"#;
    assert_eq!(status_and_text(response).await, (429, json.into()));
}

#[tokio::test(start_paused = true)]
async fn requests_without_an_address_share_a_limit() {
    let app = protect(routes()).unwrap();
    assert_eq!(admitted(&app, None).await, 5);
}

#[tokio::test(start_paused = true)]
async fn addresses_of_one_ipv6_network_share_a_limit() {
    let app = protect(routes()).unwrap();
    assert_eq!(admitted(&app, Some("2001:db8:0:1::1")).await, 5);
    assert_eq!(admitted(&app, Some("2001:db8:0:ff::1")).await, 0);
    assert_eq!(admitted(&app, Some("2001:db8:0:100::1")).await, 5);
}

#[tokio::test(start_paused = true)]
async fn upload_above_the_limit_is_drained() {
    let app = protect(routes()).unwrap();
    admitted(&app, None).await;
    assert_eq!(status_of_drained_upload(&app, "/ok").await, 429);
}
