use axum::{body::Body, extract::Request};

use super::app;
use crate::handlers::{request, routes, send};

fn with_token(path: &str) -> Request {
    let request = Request::get(path)
        .header("authorization", "Bearer acme-token")
        .header("accept-encoding", "gzip");
    request.body(Body::empty()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn each_response_passes_cors_and_compression() {
    let app = app(routes()).unwrap();
    for (request, status) in [
        (with_token("/ok"), 200),
        (with_token("/hang"), 504),
        (request("/ok"), 401),
    ] {
        let response = send(&app, request).await;
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
        let is_compressed = response.headers().contains_key("content-encoding");
        assert_eq!(is_compressed, status != 401);
    }
}

#[tokio::test(start_paused = true)]
async fn preflight_and_health_check_need_no_token() {
    let app = app(routes()).unwrap();
    let preflight = Request::options("/ok").body(Body::empty()).unwrap();
    assert_eq!(send(&app, preflight).await.status(), 200);
    assert_eq!(send(&app, request("/health")).await.status(), 200);
}
