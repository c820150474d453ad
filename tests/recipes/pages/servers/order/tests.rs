use axum::{body::Body, extract::Request};

use super::app;
use crate::handlers::{request, routes, send, status_of_drained_upload};

#[tokio::test(start_paused = true)]
async fn responses_and_rejections_are_compressed() {
    let app = app(routes()).unwrap();
    for (path, status) in [("/ok", 200), ("/hang", 504)] {
        let request = Request::get(path).header("accept-encoding", "gzip");
        let response = send(&app, request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()["content-encoding"], "gzip");
    }
}

#[tokio::test(start_paused = true)]
async fn health_check_is_outside_the_stack() {
    let app = app(routes()).unwrap();
    for (path, status) in [("/ok", 504), ("/health", 200)] {
        let mut expired = request(path);
        let headers = expired.headers_mut();
        headers.insert("x-request-timeout-ms", 0.into());
        assert_eq!(send(&app, expired).await.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_upload_is_drained() {
    let app = app(routes()).unwrap();
    assert_eq!(status_of_drained_upload(&app, "/health").await, 405);
}
