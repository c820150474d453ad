//! A stack or deadline layer inside an idempotency layer.

use std::convert::Infallible;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::post;
use http::request::Builder;
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::stack::Stack;
use test_support::Events;
use tower::{ServiceExt as _, service_fn};

use crate::fixtures::{
    alone, assert_silent, assert_warned, in_another_task, keyed, once, send, store,
};

const WARNING: &[&str] = &["can cancel a handler", "name=billing", "without_deadline()"];

fn routes() -> Router {
    Router::new().route("/", post(async || "charged"))
}

fn billing() -> Router {
    routes().layer(Stack::server("billing").read_deadline().build().unwrap())
}

fn shop(inner: Router) -> Router {
    inner.layer(
        Stack::server("shop")
            .read_deadline()
            .idempotency(once())
            .build()
            .unwrap(),
    )
}

fn timed(request: Builder) -> Builder {
    request.header("x-request-timeout-ms", 2000)
}

#[tokio::test(start_paused = true)]
async fn callers_deadline_in_a_keyed_handler_warns_once() {
    let _alone = alone().await;
    let layer = DeadlineServerLayer::http("billing", DeadlineServerConfig::default()).unwrap();
    for app in [
        shop(billing()),
        shop(billing().layer(from_fn(in_another_task))),
        shop(routes().layer(route(layer))),
        billing().layer(route(once())),
    ] {
        let events = Events::capture();
        assert_eq!(send(&app, timed(Request::post("/"))).await, 200);
        assert_eq!(send(&app, keyed("/", 0)).await, 200);
        assert_silent(&events);
        for key in 1..3 {
            assert_eq!(send(&app, timed(keyed("/", key))).await, 200);
            assert_warned(&events, WARNING);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_timeout_in_a_keyed_handler_warns() {
    let _alone = alone().await;
    let events = Events::capture();
    let handler = service_fn(async |_| {
        let response = Response::builder().header("grpc-status", 0);
        Ok::<_, Infallible>(response.body(Body::empty()).unwrap())
    });
    let once = IdempotencyLayer::grpc("keys", IdempotencyConfig::at_most_once(), store()).unwrap();
    let inner = Stack::grpc_server("billing").build().unwrap();
    let outer = Stack::grpc_server("shop").idempotency(once.single_tenant());
    let service = outer.build().unwrap().service(inner.service(handler));
    let request = keyed("/shop.Billing/Charge", 1).header("grpc-timeout", "2S");
    let request = request.body(Body::empty()).unwrap();
    service.oneshot(request).await.unwrap();
    assert_warned(&events, WARNING);
}

#[tokio::test(start_paused = true)]
async fn inner_stack_without_a_deadline_is_silent() {
    let _alone = alone().await;
    let events = Events::capture();
    let removed = Stack::server("billing")
        .without_deadline()
        .without_timeout();
    let off = Stack::server("billing")
        .read_deadline()
        .deadline(DeadlineServerConfig::default().enabled(false));
    for inner in [
        routes(),
        routes().layer(removed.build().unwrap()),
        routes().layer(off.build().unwrap()),
    ] {
        assert_eq!(send(&shop(inner), timed(keyed("/", 1))).await, 200);
    }
    assert_silent(&events);
}

#[tokio::test(start_paused = true)]
async fn handlers_own_calls_are_silent() {
    let _alone = alone().await;
    let events = Events::capture();
    let handler = async |mut request: Request| {
        assert_eq!(send(&billing(), timed(keyed("/", 1))).await, 200);
        request
            .headers_mut()
            .insert("x-request-timeout-ms", 500.into());
        billing().oneshot(request).await
    };
    let app = shop(Router::new().route("/", post(handler)));
    assert_eq!(send(&app, timed(keyed("/", 1))).await, 200);
    assert_eq!(send(&app, keyed("/", 2)).await, 200);
    assert_silent(&events);
}
