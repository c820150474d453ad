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
    let hanging = (0..1000).map(|_| Box::pin(send(&app, request("/hang"))));
    let mut hanging: Vec<_> = hanging.collect();
    for call in &mut hanging {
        assert!(futures::poll!(call).is_pending());
    }
    for (path, status) in [("/ok", 503), ("/health", 200)] {
        assert_eq!(send(&app, request(path)).await.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_upload_is_drained() {
    let app = app(routes()).unwrap();
    assert_eq!(status_of_drained_upload(&app, "/health").await, 405);
}
