//! The cures of the errors in `tests/compile_fail/programs/axum_guesses.rs`.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::error_handling::HandleErrorLayer;
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::{Router, extract::Request, http::StatusCode, routing::get};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::http::{ReplayBodyLayer, RequestContext, route};
use mainstay::retry::RetryLayer;
use mainstay::stack::Stack;
use mainstay::timeout::{Fixed, TimeoutLayer};
use mainstay::{Kind, Rejection};
use test_support::SECOND;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};
use tower_http::{cors::CorsLayer, trace::TraceLayer};

use crate::{request, status};

const TOKEN: [(&str, &str); 1] = [("authorization", "acme")];

fn routes() -> Router {
    Router::new()
        .route("/ok", get(async || "ok"))
        .route("/hang", get(pending::<()>))
        .route("/fail", get(async || StatusCode::INTERNAL_SERVER_ERROR))
}

fn timeout() -> TimeoutLayer<Fixed, RequestContext> {
    TimeoutLayer::http("api", SECOND).unwrap()
}

async fn authenticate(request: Request, next: Next) -> Result<Response, StatusCode> {
    if request.headers().contains_key("authorization") {
        Ok(next.run(request).await)
    } else {
        Err(StatusCode::UNAUTHORIZED)
    }
}

async fn own_errors(response: Response) -> Response {
    match response.extensions().get().map(Rejection::kind) {
        Some(Kind::Timeout) => StatusCode::REQUEST_TIMEOUT.into_response(),
        _ => response,
    }
}

/// Returns the statuses of a handler that responds, and of one that hangs.
async fn statuses(app: &Router) -> [u16; 2] {
    let ok = status(app, request("/ok", &TOKEN)).await;
    [ok, status(app, request("/hang", &TOKEN)).await]
}

/// Returns how many of 200 requests to a failing handler are rejected.
async fn rejected(app: Router) -> u32 {
    let mut count = 0;
    for _ in 0..200 {
        count += u32::from(status(&app, request("/fail", &[])).await == 503);
        tokio::time::sleep(SECOND / 50).await;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn only_the_http_breaker_opens_for_a_failing_handler() {
    let by_status = BreakerLayer::http("api", BreakerConfig::default()).unwrap();
    assert!(rejected(routes().layer(route(by_status))).await > 100);
    let by_error = BreakerLayer::new("api", BreakerConfig::default()).unwrap();
    assert_eq!(rejected(routes().layer(route(by_error))).await, 0);
}

#[tokio::test(start_paused = true)]
async fn timeout_below_cors_responds_with_its_headers() {
    let app = routes().layer((CorsLayer::permissive(), route(timeout())));
    let response = app.oneshot(request("/hang", &[])).await.unwrap();
    assert_eq!(response.status(), 504);
    assert_eq!(response.headers()["access-control-allow-origin"], "*");
}

#[tokio::test(start_paused = true)]
async fn from_fn_works_outside_route_and_inside_a_stack() {
    let outside = routes()
        .layer(route(timeout()))
        .layer(from_fn(authenticate));
    let stack = Stack::server("api").build().unwrap();
    let inside = routes().layer(from_fn(authenticate)).layer(stack);
    for app in [outside, inside] {
        assert_eq!(status(&app, request("/ok", &[])).await, 401);
        assert_eq!(statuses(&app).await, [200, 504]);
    }
}

#[tokio::test(start_paused = true)]
async fn map_response_replaces_handle_error() {
    let single = routes().layer(route(timeout()));
    let stack = routes().layer(Stack::server("api").build().unwrap());
    for app in [single, stack] {
        let app = app.layer(map_response(own_errors));
        assert_eq!(statuses(&app).await, [200, 408]);
    }
}

#[tokio::test(start_paused = true)]
async fn towers_layers_keep_their_own_handle_error() {
    let towers = ServiceBuilder::new()
        .layer(HandleErrorLayer::new(async |_: BoxError| {
            StatusCode::SERVICE_UNAVAILABLE
        }))
        .load_shed()
        .concurrency_limit(1024);
    let app = routes().layer(route(timeout())).layer(towers);
    assert_eq!(statuses(&app).await, [200, 504]);
}

#[tokio::test(start_paused = true)]
async fn trace_layer_in_its_own_call_wraps_a_stack() {
    let to_408 = |layer: mainstay::http::RespondLayer| {
        layer
            .status(Kind::Timeout, StatusCode::REQUEST_TIMEOUT)
            .unwrap()
    };
    let stack = Stack::server("api").map_respond(to_408).build().unwrap();
    let app = routes().layer(stack).layer(TraceLayer::new_for_http());
    assert_eq!(statuses(&app).await, [200, 408]);
}

#[tokio::test(start_paused = true)]
async fn retry_on_a_route_works_with_a_replayed_body() {
    let calls = Arc::new(AtomicU32::new(0));
    let handler = async move || match calls.fetch_add(1, SeqCst) {
        0 | 1 => StatusCode::BAD_GATEWAY,
        _ => StatusCode::OK,
    };
    let retry = RetryLayer::http("proxy", 3).unwrap();
    let layers = route((ReplayBodyLayer::new(), retry));
    let app = Router::new().route("/", get(handler).layer(layers));
    assert_eq!(status(&app, request("/", &[])).await, 200);
}
