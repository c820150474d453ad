use tower_http::cors::CorsLayer;

use super::protect;
use crate::handlers::{request, routes, send, status_and_text};

#[tokio::test(start_paused = true)]
async fn timeout_keeps_its_status_and_has_the_own_json() {
    let app = protect(routes(), CorsLayer::new()).unwrap();
    assert_eq!(send(&app, request("/ok")).await.status(), 200);

    let response = send(&app, request("/hang")).await;
    assert_eq!(response.headers()["content-type"], "application/json");
    let json = r#"{"error":"timeout"}"#;
    assert_eq!(response.headers()["content-length"], json.len().to_string());
    assert_eq!(status_and_text(response).await, (504, json.into()));
}
