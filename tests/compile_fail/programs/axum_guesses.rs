//! First attempts of an axum user. `tests/servers/compile_error_fixes.rs` fixes each error.

use std::time::Duration;

use axum::error_handling::HandleErrorLayer;
use axum::middleware::{Next, from_fn};
use axum::{Router, extract::Request, http::StatusCode, response::Response};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::{Rejection, stack::Stack, timeout::TimeoutLayer};
use tower::{BoxError, ServiceBuilder};
use tower_http::{cors::CorsLayer, trace::TraceLayer};

async fn authenticate(request: Request, next: Next) -> Response {
    next.run(request).await
}

async fn handle(_: BoxError) -> StatusCode {
    StatusCode::REQUEST_TIMEOUT
}

fn timeout() -> TimeoutLayer {
    TimeoutLayer::new("api", Duration::from_secs(1)).unwrap()
}

fn single_breaker(app: Router) -> Router {
    app.layer(BreakerLayer::new("api", BreakerConfig::default()).unwrap())
}

fn timeout_below_cors(app: Router) -> Router {
    app.layer((CorsLayer::permissive(), timeout()))
}

fn timeout_below_from_fn(app: Router) -> Router {
    app.layer((from_fn(authenticate), timeout()))
}

fn from_fn_around_handler(app: Router) -> Router {
    let stack = Stack::server("api").around_handler(from_fn(authenticate));
    app.layer(stack.build().unwrap())
}

fn timeout_below_handle_error(app: Router) -> Router {
    app.layer((HandleErrorLayer::new(handle), timeout()))
}

fn error_layer_below_handle_error(app: Router) -> Router {
    app.layer((HandleErrorLayer::new(handle), timeout(), mainstay::error::layer()))
}

fn timeout_below_towers_layers(app: Router) -> Router {
    let layers = ServiceBuilder::new().layer(HandleErrorLayer::new(handle));
    app.layer(layers.load_shed().concurrency_limit(1024).layer(timeout()))
}

fn stack_below_handle_error(app: Router) -> Router {
    app.layer((HandleErrorLayer::new(handle), Stack::server("api").build().unwrap()))
}

fn stack_inside_route(app: Router) -> Router {
    app.layer(mainstay::http::route(Stack::server("api").build().unwrap()))
}

fn stack_above_trace_layer(app: Router) -> Router {
    app.layer((Stack::server("api").build().unwrap(), TraceLayer::new_for_http()))
}

fn closure_for_rejections() {
    Stack::server("api").on_rejection(|_: Rejection| StatusCode::SERVICE_UNAVAILABLE);
}

fn main() {}
