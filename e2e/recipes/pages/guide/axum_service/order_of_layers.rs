use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn, map_request};
use http::StatusCode;
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::Stack;
use tokio::time::sleep;
use tower::ServiceBuilder;
use tower_http::cors::CorsLayer;

use super::protect;
use crate::guide::log::Log;
use crate::handlers::{request, routes, send, status_of_drained_upload};
use crate::ms;

/// Returns the page's app, with a full bulkhead.
async fn overloaded() -> Router {
    let app = protect(routes(), CorsLayer::permissive()).unwrap();
    for _ in 0..200 {
        let app = app.clone();
        tokio::spawn(async move { send(&app, request("/hang")).await });
    }
    sleep(ms(1)).await;
    app
}

#[tokio::test(start_paused = true)]
async fn rejection_gets_cors_headers_and_is_traced() {
    let (log, _default) = Log::capture("tower_http=debug");
    let response = send(&overloaded().await, request("/ok")).await;
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()["access-control-allow-origin"], "*");
    assert_eq!(log.count("Status code: 503"), 1);
}

#[tokio::test(start_paused = true)]
async fn busy_server_passes_its_health_check() {
    let response = send(&overloaded().await, request("/health")).await;
    assert_eq!(response.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn upload_is_drained_inside_and_outside_the_stack() {
    let app = overloaded().await;
    assert_eq!(status_of_drained_upload(&app, "/ok").await, 503);
    assert_eq!(status_of_drained_upload(&app, "/health").await, 405);
}

#[tokio::test(start_paused = true)]
async fn line_of_a_handler_has_the_trace_id() {
    let (log, _default) = Log::capture("shop=debug,mainstay=info");
    let handler = async || tracing::warn!(target: "shop", "sold out");
    let routes = Router::new().route("/", axum::routing::get(handler));
    send(&protect(routes, CorsLayer::new()).unwrap(), request("/")).await;
    assert!(log.lines_with("sold out")[0].contains("trace_id="));
}

#[tokio::test]
async fn outer_layer_is_last_on_a_router_and_first_in_a_list() {
    let respond = |status: StatusCode| from_fn(move |_: Request, _: Next| async move { status });
    let first = || respond(StatusCode::CREATED);
    let last = || respond(StatusCode::ACCEPTED);
    let builder = ServiceBuilder::new().layer(first()).layer(last());
    for (app, status) in [
        (routes().layer(first()).layer(last()), 202),
        (routes().route_layer(first()).route_layer(last()), 202),
        (routes().layer(builder), 201),
        (routes().layer((first(), last())), 201),
    ] {
        assert_eq!(send(&app, request("/ok")).await.status(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn only_outer_authentication_saves_the_rate_limit() {
    async fn authenticate(request: Request) -> Result<Request, StatusCode> {
        match request.uri().query() {
            Some("token") => Ok(request),
            _ => Err(StatusCode::UNAUTHORIZED),
        }
    }
    let stack = || {
        let limit = RateLayer::http("shop", Rate::per_hour(1)).unwrap();
        Stack::server("shop").rate(limit).build().unwrap()
    };
    let outside = routes().layer(stack()).layer(map_request(authenticate));
    let inside = routes().layer(map_request(authenticate)).layer(stack());
    for (app, status) in [(outside, 200), (inside, 429)] {
        assert_eq!(send(&app, request("/ok")).await.status(), 401);
        assert_eq!(send(&app, request("/ok?token")).await.status(), status);
    }
}
