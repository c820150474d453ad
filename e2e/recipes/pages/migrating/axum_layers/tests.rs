use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use mainstay::Executed;
use tokio::time::{Instant, sleep};

use super::*;
use crate::handlers::{request, routes, send, status_and_text};
use crate::migrating::payment::resend_after_failure;
use crate::ms;

const TIMED_OUT: &str = r#"{"error":"request timed out"}"#;

#[tokio::test(start_paused = true)]
async fn timeout_is_a_504_with_the_old_json() {
    let app = protect(routes()).unwrap();
    assert_eq!(send(&app, request("/ok")).await.status(), 200);
    let response = send(&app, request("/hang")).await;
    assert_eq!(status_and_text(response).await, (504, TIMED_OUT.into()));
}

#[tokio::test(start_paused = true)]
async fn respond_layer_restores_the_408() -> Result<(), mainstay::ConfigError> {
    let bulkhead = BulkheadLayer::http("api", 1024)?;
    let timeout = TimeoutLayer::http("api", ms(10_000))?;
    let respond =
        mainstay::http::RespondLayer::new().status(Kind::Timeout, StatusCode::REQUEST_TIMEOUT)?;
    let layers = (respond, bulkhead, timeout, mainstay::error::layer());
    let app = routes().layer(layers).layer(on_rejection(own_json));
    let response = send(&app, request("/hang")).await;
    assert_eq!(status_and_text(response).await, (408, TIMED_OUT.into()));
    Ok(())
}

#[tokio::test]
async fn charged_payment_ends_as_an_unknown_outcome() {
    let (outage, response) = resend_after_failure(|shop| protect(shop).unwrap()).await;
    assert_eq!(outage, Some(Executed::Unknown));
    assert_eq!(response, (409, r#"{"error":"outcome_unknown"}"#.into()));
}

/// The page warns of this port.
#[tokio::test]
async fn rebuilt_rejection_hides_the_charge() {
    let rebuild = async |response: Response| {
        let rejection = response.extensions().get::<Rejection>();
        match rejection.map(own_json) {
            Some(json) => (response.status(), json).into_response(),
            None => response,
        }
    };
    let rebuild = axum::middleware::map_response(rebuild);
    let (outage, response) = resend_after_failure(|shop| shop.layer(rebuild)).await;
    assert_eq!(outage, None);
    assert_eq!(response, (409, r#"{"error":"outcome_unknown"}"#.into()));
}

#[tokio::test(start_paused = true)]
async fn one_full_route_rejects_other_routes_at_once() {
    let app = protect(routes()).unwrap();
    for _ in 0..1024 {
        let app = app.clone();
        tokio::spawn(async move { send(&app, request("/hang")).await });
    }
    sleep(ms(1)).await;

    let start = Instant::now();
    let response = send(&app, request("/ok")).await;
    assert_eq!(start.elapsed(), ms(0));
    let json = r#"{"error":"overloaded"}"#;
    assert_eq!(status_and_text(response).await, (503, json.into()));
}
