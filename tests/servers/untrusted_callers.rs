//! A default server, with callers that send uploads which it rejects, and short deadlines.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::middleware::map_request;
use axum::routing::{get, post};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode};
use http_body_util::Limited;
use mainstay::deadline::{DeadlineServerConfig, Format};
use mainstay::http::{DrainBodyLayer, route};
use mainstay::stack::{Registry, Stack};
use mainstay::timeout::TimeoutLayer;
use test_support::{MS, SECOND};
use tokio::time::sleep;
use tower::{Layer as _, Service, ServiceExt as _};

use crate::{page, request, status};

const CHUNKS: usize = 90;

fn rejecting() -> Router {
    Router::new().route("/", post(async || StatusCode::UNAUTHORIZED))
}

/// Returns how many chunks of a rejected upload were read.
async fn chunks_read(app: impl Service<Request, Error = Infallible>) -> usize {
    let read = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&read);
    let chunks = stream::iter(0..CHUNKS).map(move |_| {
        counter.fetch_add(1, Relaxed);
        Ok::<_, Infallible>(vec![0_u8; 10_000])
    });
    let upload = Request::post("/").body(Body::from_stream(chunks));
    app.oneshot(upload.unwrap()).await.unwrap();
    sleep(SECOND).await;
    read.load(Relaxed)
}

#[tokio::test(start_paused = true)]
async fn stacks_and_route_drain_a_rejected_upload() {
    let timeout = TimeoutLayer::http("shop", SECOND).unwrap();
    assert_eq!(chunks_read(rejecting()).await, 0);
    for app in [
        rejecting().layer(Stack::server("shop").build().unwrap()),
        rejecting().layer(Stack::grpc_server("shop").build().unwrap()),
        rejecting().layer(route(timeout)),
    ] {
        assert_eq!(chunks_read(app).await, CHUNKS);
    }
}

#[tokio::test(start_paused = true)]
async fn outermost_limit_of_drains_decides() {
    let stack = || Stack::server("shop").build().unwrap();
    let limited = |bodies| {
        Stack::server("shop")
            .drain_concurrency(bodies)
            .without_trace()
    };
    for (bodies, read) in [(0, 0), (1, CHUNKS), (usize::MAX, CHUNKS)] {
        let inner = rejecting().layer(stack());
        let by_stack = inner.clone().layer(limited(bodies).build().unwrap());
        let layer = DrainBodyLayer::new().concurrency(bodies);
        assert_eq!(chunks_read(by_stack).await, read);
        assert_eq!(chunks_read(layer.layer(inner.clone())).await, read);
        assert_eq!(chunks_read(inner.layer(layer)).await, read);
    }
}

#[tokio::test(start_paused = true)]
async fn outer_limit_of_the_body_still_gives_413() {
    let limit = map_request(async |request: Request| {
        request.map(|body| Body::new(Limited::new(body, 1000)))
    });
    let routes = || Router::new().route("/", post(async |_: Bytes| ()));
    let stack = || Stack::server("shop").build().unwrap();
    for app in [
        routes().layer(stack()),
        routes().layer(stack()).layer(stack()),
        routes().layer(Stack::grpc_server("shop").build().unwrap()),
        routes().layer(route(TimeoutLayer::http("shop", SECOND).unwrap())),
    ] {
        let chunks = stream::iter([Ok::<_, Infallible>(vec![0_u8; 1001])]);
        let upload = Request::post("/").body(Body::from_stream(chunks));
        assert_eq!(
            status(&app.layer(limit.clone()), upload.unwrap()).await,
            413
        );
    }
}

const DEADLINES: [(&str, &str); 2] = [("x-request-timeout-ms", "50"), ("grpc-timeout", "50m")];

/// Takes 100 ms. Responds with 418 if it has got a deadline's header.
fn slow() -> Router {
    let handler = async |headers: HeaderMap| {
        sleep(100 * MS).await;
        let has_header = DEADLINES
            .iter()
            .any(|(name, _)| headers.contains_key(*name));
        if has_header {
            StatusCode::IM_A_TEAPOT
        } else {
            StatusCode::OK
        }
    };
    Router::new().route("/", get(handler))
}

#[tokio::test(start_paused = true)]
async fn deadline_of_a_caller_is_read_only_on_request() {
    let stack = || Stack::server("shop");
    let formats = [Format::MILLIS, Format::GRPC_TIMEOUT];
    for (stack, expected) in [
        (stack(), 200),
        (stack().deadline(DeadlineServerConfig::from(SECOND)), 200),
        (stack().map_deadline(|layer| layer.attach(false)), 200),
        (stack().read_deadline(), 504),
        (stack().map_deadline(|layer| layer.formats(formats)), 504),
    ] {
        let app = slow().layer(stack.build().unwrap());
        for header in DEADLINES {
            assert_eq!(status(&app, request("/", &[header])).await, expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn file_cannot_turn_deadlines_on_and_the_page_shows_them() {
    for (reads, expected, row) in [(false, 200, ">not read from"), (true, 504, ">read from")] {
        let registry = Registry::new();
        let stack = Stack::server("shop").registry(&registry);
        let stack = if reads { stack.read_deadline() } else { stack };
        let app = slow().layer(stack.build().unwrap());
        let settings = serde_json::json!({ "shop": { "deadline_server": { "enabled": true } } });
        registry.apply(settings).unwrap();
        assert_eq!(status(&app, request("/", &DEADLINES)).await, expected);
        let page = page(&registry).await;
        assert!(page.contains(row), "{page}");
    }
}
