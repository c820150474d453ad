//! Handlers and requests for the pages about axum servers.

use std::future::pending;

use axum::body::{Body, to_bytes};
use axum::{Router, extract::Request, response::Response, routing::get};
use tower::ServiceExt as _;

pub(crate) fn routes() -> Router {
    Router::new()
        .route(
            "/ok",
            get(async || "long enough to be compressed. ".repeat(9)),
        )
        .route("/hang", get(pending::<()>))
}

pub(crate) fn request(path: &str) -> Request {
    Request::get(path).body(Body::empty()).unwrap()
}

pub(crate) async fn send(app: &Router, request: Request) -> Response {
    app.clone().oneshot(request).await.unwrap()
}

pub(crate) async fn status_and_text(response: Response) -> (u16, String) {
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}
