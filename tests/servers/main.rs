//! `Stack::server` under slow callers, long work and overload.

mod abandoned;
mod bodies;
mod compile_error_fixes;
mod excluded_errors;
mod growing_service;
mod handlers;
mod http2;
mod hung_tenants;
mod key_setters;
mod key_settings;
mod keyed_handlers;
mod keyed_routes;
mod lag;
mod limits;
mod nested_key_layers;
mod notice;
mod own_body;
mod own_capture;
mod own_timeout;
mod permits;
mod retry_page;
mod returned_rejections;
mod short_advice;
mod slow_routes;
mod stack_settings;
mod tenants;
mod time_limits;
mod untrusted_callers;
mod uploads;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use mainstay::bulkhead::BulkheadHandle;
use mainstay::stack::{Part, Registry, StackHandle};
use mainstay::status::Health;
use tokio::task::JoinHandle;
use tower::ServiceExt as _;

fn bulkhead(stack: &StackHandle) -> BulkheadHandle {
    let mut parts = stack.parts().iter();
    let found = parts.find_map(|part| match part {
        Part::Bulkhead(handle) => Some(handle.clone()),
        _ => None,
    });
    found.expect("the stack has a bulkhead")
}

fn request(path: &str, headers: &[(&'static str, &str)]) -> Request {
    let mut request = http::Request::get(path).body(Body::empty()).unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    request
}

/// Sends a request in a task of its own, as a server does. The task returns the status.
fn send(app: &Router, request: Request) -> JoinHandle<u16> {
    let call = app.clone().oneshot(request);
    tokio::spawn(async { call.await.unwrap().status().as_u16() })
}

async fn status(app: &Router, request: Request) -> u16 {
    send(app, request).await.unwrap()
}

/// Returns the status page of these stacks.
async fn page(registry: &Registry) -> String {
    let routes: Router = Health::new(registry).router();
    let page = routes.oneshot(request("/", &[])).await.unwrap().into_body();
    let page = axum::body::to_bytes(page, usize::MAX).await.unwrap();
    String::from_utf8(page.into()).unwrap()
}
