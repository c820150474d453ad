//! Handlers and requests for the pages about axum servers.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use axum::body::{Body, to_bytes};
use axum::{Router, extract::Request, response::Response, routing::get};
use futures::{StreamExt as _, stream};
use tokio::time::sleep;
use tower::ServiceExt as _;

use crate::ms;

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

/// Sends an upload that `app` does not read, and checks that it is drained. Returns the status.
pub(crate) async fn status_of_drained_upload(app: &Router, path: &str) -> u16 {
    let chunks_read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&chunks_read);
    let chunks = stream::iter(0..90).map(move |_| {
        counter.fetch_add(1, Relaxed);
        Ok::<_, Infallible>(vec![0_u8; 10_000])
    });
    let upload = Request::post(path).body(Body::from_stream(chunks));
    let response = send(app, upload.unwrap()).await;
    sleep(ms(1)).await;
    assert_eq!(chunks_read.load(Relaxed), 90, "{path} was not drained");
    response.status().as_u16()
}

pub(crate) async fn status_and_text(response: Response) -> (u16, String) {
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}
