//! The forms that the guide gives for single routes with idempotency keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::body::Body;
use axum::extract::Request;
use axum::routing::{MethodFilter, MethodRouter, on};
use axum::{Extension, Router};
use http::Method;
use http::request::Builder;
use mainstay::bulkhead::BulkheadLayer;
use mainstay::error;
use mainstay::http::{RespondLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use mainstay::stack::Stack;
use test_support::SECOND;
use tokio::time::sleep;

use crate::abandoned::{Keys, keys, store};
use crate::{send, status};

/// Returns a route that takes ten seconds, and the number of its runs.
fn slow() -> (MethodRouter, Arc<AtomicU32>) {
    let runs = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&runs);
    let handler = async move || {
        counter.fetch_add(1, Relaxed);
        sleep(10 * SECOND).await;
    };
    (
        on(MethodFilter::POST.or(MethodFilter::DELETE), handler),
        runs,
    )
}

fn empty(request: Builder) -> Request {
    request.body(Body::empty()).unwrap()
}

fn keyed(key: &str) -> Builder {
    Request::post("/").header("idempotency-key", key)
}

fn at_root(handler: MethodRouter) -> Router {
    Router::new().route("/", handler)
}

/// Returns `handler` with the idempotency layer around its router, and with that layer in a stack.
fn inside_of(keys: fn() -> Keys, handler: MethodRouter) -> [Router; 2] {
    let stack = Stack::server("shop").idempotency(keys()).build().unwrap();
    let routes = at_root(handler);
    [routes.clone().layer(route(keys())), routes.layer(stack)]
}

/// Returns the status of a retry, after a bulkhead with one permit has rejected its first attempt.
async fn retry_after_full_bulkhead(app: &Router) -> u16 {
    let first = send(app, empty(keyed("first")));
    sleep(SECOND).await;
    assert_eq!(status(app, empty(keyed("second"))).await, 503);
    assert_eq!(first.await.unwrap(), 200);
    status(app, empty(keyed("second"))).await
}

#[tokio::test(start_paused = true)]
async fn bulkhead_before_a_routes_keys_leaves_the_key_free() {
    let (limit, keys) = (BulkheadLayer::http("slow", 1).unwrap(), keys());
    let (handler, runs) = slow();
    let app = at_root(handler.layer(route((limit, keys))));
    assert_eq!(retry_after_full_bulkhead(&app).await, 200);
    assert_eq!(runs.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn inner_bulkhead_with_frees_key_leaves_the_key_free() {
    let limit = BulkheadLayer::http("slow", 1).unwrap();
    let (handler, runs) = slow();
    let handler = handler.layer((RespondLayer::new().frees_key(), limit, error::layer()));
    for app in inside_of(keys, handler) {
        assert_eq!(retry_after_full_bulkhead(&app).await, 200);
        assert_eq!(runs.swap(0, Relaxed), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn plain_inner_bulkhead_uses_up_the_key() {
    let limit = BulkheadLayer::http("slow", 1).unwrap();
    let (handler, runs) = slow();
    for app in inside_of(keys, handler.layer(route(limit))) {
        assert_eq!(retry_after_full_bulkhead(&app).await, 409);
        assert_eq!(runs.swap(0, Relaxed), 1);
    }
}

#[derive(Clone)]
struct User(&'static str);

#[tokio::test(start_paused = true)]
async fn write_to_a_second_tenant_needs_the_tenant_in_the_scope() {
    for header in ["x-tenant", "host"] {
        for (has_tenant, expected) in [(true, 2), (false, 1)] {
            let scope = move |request: &Request| {
                let User(user) = request.extensions().get()?;
                let tenant = request.headers().get(header)?.to_str().ok()?;
                Some(format!("{user}/{}", if has_tenant { tenant } else { "" }))
            };
            let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store());
            let (handler, runs) = slow();
            let app = at_root(handler)
                .layer(route(keys.unwrap().scope(scope)))
                .layer(Extension(User("ann")));
            for tenant in ["acme", "globex", "acme"] {
                let request = keyed("7").header(header, tenant);
                assert_eq!(status(&app, empty(request)).await, 200);
            }
            assert_eq!(runs.load(Relaxed), expected, "{header}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn delete_needs_a_key_only_with_its_own_layer() {
    let without_key = || empty(Request::delete("/"));
    let plain = at_root(slow().0).layer(route(keys().required()));
    assert_eq!(status(&plain, without_key()).await, 200);

    for is_inside_once in [false, true] {
        let once = keys().required();
        let (refund, runs) = slow();
        let refund = refund.route_layer(route(once.clone().methods([Method::DELETE]).required()));
        let mut app = at_root(refund);
        if is_inside_once {
            app = app.layer(Stack::server("shop").idempotency(once).build().unwrap());
        }
        assert_eq!(status(&app, without_key()).await, 400);
        for _ in 0..2 {
            let request = keyed("7").method(Method::DELETE);
            assert_eq!(status(&app, empty(request)).await, 200);
        }
        assert_eq!(runs.load(Relaxed), 1, "{is_inside_once}");
    }
}
