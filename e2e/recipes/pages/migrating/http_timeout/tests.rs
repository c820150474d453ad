use axum::http::StatusCode;
use mainstay::Executed;
use tokio::time::Instant;
use tower_http::timeout::TimeoutLayer;

use super::protect;
use crate::handlers::{request, routes, send, status_and_text};
use crate::migrating::payment::resend_after_failure;
use crate::ms;

#[tokio::test(start_paused = true)]
async fn port_responds_as_tower_http_does_with_504() {
    let old = TimeoutLayer::with_status_code(StatusCode::GATEWAY_TIMEOUT, ms(10_000));
    for app in [routes().layer(old), protect(routes()).unwrap()] {
        assert_eq!(send(&app, request("/ok")).await.status(), 200);
        let start = Instant::now();
        let response = send(&app, request("/hang")).await;
        assert_eq!(start.elapsed(), ms(10_000));
        assert_eq!(status_and_text(response).await, (504, String::new()));
    }
}

#[tokio::test]
async fn charged_payment_ends_as_an_unknown_outcome() {
    let (outage, response) = resend_after_failure(|shop| protect(shop).unwrap()).await;
    assert_eq!(outage, Some(Executed::Unknown));
    assert_eq!(response, (409, String::new()));
}
