//! Permits of work that outlives its call, and of responses whose reader stops.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::routing::get;
use axum::{Extension, Router};
use futures::stream;
use mainstay::bulkhead::{BulkheadConfig, BulkheadHandle, SharedPermit};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, UntilBodyEnd};
use mainstay::stack::Stack;
use test_support::{MS, SECOND};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tower::{ServiceExt as _, service_fn};

use crate::{bulkhead, request, send, status};

const ONE_SECOND: (&str, &str) = ("x-request-timeout-ms", "1000");

/// Starts work of 5 s that owns `value`.
fn work(value: impl Send + 'static) -> JoinHandle<()> {
    tokio::spawn(async {
        sleep(5 * SECOND).await;
        drop(value);
    })
}

fn app(config: BulkheadConfig) -> (Router, BulkheadHandle) {
    let keep = async |Extension(permit): Extension<SharedPermit>| drop(work(permit.keep()));
    let wait = async |request: Request| work(request).await.unwrap();
    let routes = Router::new()
        .route("/keep", get(keep))
        .route("/wait", get(wait))
        .route(
            "/upgrade",
            get(async |request: Request| drop(work(request))),
        );
    let stack = Stack::server("api")
        .read_deadline()
        .bulkhead(config)
        .build()
        .unwrap();
    let handle = bulkhead(stack.handle());
    (routes.layer(stack), handle)
}

/// Checks that the only permit is released after this time.
async fn assert_held_for(handle: &BulkheadHandle, time: Duration) {
    sleep(time.saturating_sub(2 * MS)).await;
    assert_eq!(handle.in_flight(), 1);
    sleep(4 * MS).await;
    assert_eq!(handle.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn kept_permit_outlives_the_response() {
    let (app, handle) = app(BulkheadConfig::from(1).queue(1).max_wait(9 * SECOND));
    assert_eq!(status(&app, request("/keep", &[])).await, 200);
    // This call waits for the work of the first, and keeps the permit too.
    assert_eq!(status(&app, request("/keep", &[])).await, 200);
    assert_held_for(&handle, 5 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn request_holds_the_permit_of_an_abandoned_call() {
    let (app, handle) = app(1.into());
    assert_eq!(status(&app, request("/wait", &[ONE_SECOND])).await, 504);
    assert_eq!(status(&app, request("/wait", &[])).await, 503);
    assert_held_for(&handle, 4 * SECOND).await;

    let cancelled = send(&app, request("/wait", &[]));
    sleep(SECOND).await;
    cancelled.abort();
    assert_held_for(&handle, 4 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn request_holds_no_permit_after_the_response() {
    let (app, handle) = app(1.into());
    assert_eq!(status(&app, request("/upgrade", &[])).await, 200);
    assert_eq!(handle.in_flight(), 0);
    sleep(9 * SECOND).await;
    assert_eq!(handle.in_flight(), 0, "released once");
}

async fn download(_: Request) -> Result<http::Response<Body>, Infallible> {
    let endless = stream::repeat(Ok::<_, Infallible>("data"));
    Ok(http::Response::new(Body::from_stream(endless)))
}

#[tokio::test(start_paused = true)]
async fn unread_body_releases_its_permit_at_the_deadline() {
    let stack = Stack::server("files").read_deadline().deadline(SECOND);
    let stack = stack.map_bulkhead(|layer| layer.hold(UntilBodyEnd).attach(false));
    let stack = stack.build().unwrap();
    let (handle, files) = (
        bulkhead(stack.handle()),
        stack.service(service_fn(download)),
    );
    let unread = files.clone().oneshot(request("/", &[ONE_SECOND])).await;
    assert_held_for(&handle, SECOND).await;
    drop(unread);
    assert_eq!(handle.in_flight(), 0, "released once");

    // The server's own time limit applies only until the response headers.
    let stream = files.oneshot(request("/", &[])).await;
    sleep(3600 * SECOND).await;
    assert_eq!(handle.in_flight(), 1);
    drop(stream);
    assert_eq!(handle.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn unread_grpc_stream_releases_its_permit_at_the_deadline() {
    let stack = Stack::grpc_server("files").build().unwrap();
    let files = stack.service(service_fn(download));
    let _unread = files.oneshot(request("/", &[("grpc-timeout", "2S")])).await;
    assert_held_for(&bulkhead(stack.handle()), 2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn unread_body_releases_its_permit_after_total() {
    let total = BodyTimeoutConfig::default().total(3 * SECOND);
    let total = BodyTimeoutLayer::new("files", total).unwrap();
    let stack = || Stack::server("files").map_bulkhead(|layer| layer.hold(UntilBodyEnd));

    let inside = stack().around_handler(total.clone()).build().unwrap();
    let files = inside.service(service_fn(download));
    let _unread = files.oneshot(request("/", &[])).await;
    assert_held_for(&bulkhead(inside.handle()), 3 * SECOND).await;

    let outside = stack().build().unwrap();
    let files = tower::Layer::layer(&total, outside.service(service_fn(download)));
    let _unread = files.oneshot(request("/", &[])).await;
    assert_held_for(&bulkhead(outside.handle()), 3 * SECOND).await;
}
