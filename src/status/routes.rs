//! The routes of the health checks and of the status page.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{OriginalUri, State};
use axum::middleware::map_response;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{StatusCode, Uri};

use crate::time;
use crate::value::Rng;

use super::Health;
use super::events::Events;
use super::health::Readiness;
use super::page;
use super::page_cache::{Format, rendered};

pub(super) fn probes<S: Clone + Send + Sync + 'static>(health: &Health) -> Router<S> {
    add_health_routes(Router::new(), health)
}

pub(super) fn all<S: Clone + Send + Sync + 'static>(health: &Health) -> Router<S> {
    let page = Router::new()
        .route("/", get(status))
        .route("/state.json", get(state))
        .route("/events", get(events));
    add_health_routes(page, health)
}

fn add_health_routes<S: Clone + Send + Sync + 'static>(
    page: Router<Health>,
    health: &Health,
) -> Router<S> {
    page.route("/health/live", get(live))
        .route("/health/ready", get(is_ready))
        .route_layer(map_response(never_store))
        .with_state(health.clone())
}

async fn never_store(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn live(State(Health { shared }): State<Health>) -> Response {
    if shared.is_live(time::now()) {
        probe_response(StatusCode::OK, "live")
    } else {
        probe_response(StatusCode::SERVICE_UNAVAILABLE, "stuck")
    }
}

async fn is_ready(State(Health { shared }): State<Health>) -> Response {
    let unavailable = StatusCode::SERVICE_UNAVAILABLE;
    match shared.readiness(time::now()) {
        Readiness::Ready => probe_response(StatusCode::OK, "ready"),
        Readiness::Starting => probe_response(unavailable, "starting"),
        Readiness::Failing => probe_response(unavailable, "failing"),
        Readiness::Draining => probe_response(unavailable, "draining"),
    }
}

fn probe_response(code: StatusCode, status: &str) -> Response {
    json(code, format!(r#"{{"status":"{status}"}}"#))
}

fn json(code: StatusCode, text: impl IntoResponse) -> Response {
    (code, [(CONTENT_TYPE, "application/json")], text).into_response()
}

async fn state(State(Health { shared }): State<Health>) -> Response {
    let state = rendered(&shared, Format::Json, Duration::ZERO).await;
    json(StatusCode::OK, state.text.clone())
}

async fn status(
    State(Health { shared }): State<Health>,
    OriginalUri(uri): OriginalUri,
) -> Response {
    let content = rendered(&shared, Format::Page, Duration::ZERO).await;
    let nonce = format!("{:032x}", Rng::thread().unique());
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'"
    );
    let page = page::page(&content, &base_path(&uri), &nonce);
    ([(CONTENT_SECURITY_POLICY, policy)], Html(page)).into_response()
}

/// Returns the path from the page to the other routes. A browser resolves it from the last slash,
/// and a nested page's path has no trailing slash.
fn base_path(page: &Uri) -> String {
    match page.path().rsplit_once('/') {
        None | Some((_, "")) => "./".to_owned(),
        Some((_, last)) => format!("./{last}/"),
    }
}

async fn events(State(Health { shared }): State<Health>) -> Response {
    let Some(permit) = shared.stream_limit.take(time::now()) else {
        let text = "All event streams are in use. Reload the page to see the present state.\n";
        let code = StatusCode::SERVICE_UNAVAILABLE;
        return (code, [(RETRY_AFTER, "20")], text).into_response();
    };
    let headers = [
        (CONTENT_TYPE, "text/event-stream"),
        // nginx would otherwise buffer events before it sends them.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    let events = Body::new(Events::new(Arc::clone(&shared), permit));
    (headers, events).into_response()
}
