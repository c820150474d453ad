//! An axum app whose handlers count their runs, and the responses that its clients get.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::Extension;
use axum::response::Sse;
use axum::routing::post;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use mainstay::http::{KeyHeader, RecordResponse, RequestContext, RespondLayer, Verdict};
use mainstay::idempotency::{
    Execution, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig, Unscoped,
};
use mainstay::{Kind, error};
use serde_json::Value;
use test_support::SECOND;
use tower::{ServiceBuilder, ServiceExt as _};

pub(crate) type HttpLayer =
    IdempotencyLayer<KeyHeader, RecordResponse, MemoryStore, Unscoped, RequestContext>;

pub(crate) fn store() -> MemoryStore {
    MemoryStore::new(MemoryStoreConfig::default()).unwrap()
}

pub(crate) fn layer() -> HttpLayer {
    IdempotencyLayer::http("payments", IdempotencyConfig::default(), store()).unwrap()
}

/// Counts the runs of all handlers.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunCounter(Arc<AtomicU32>);

impl RunCounter {
    pub(crate) fn count_run(&self) -> u32 {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn count(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }
}

/// Returns the routes of the handlers, which all count their runs.
pub(crate) fn routes(runs: &RunCounter) -> Router {
    let count = |runs: &RunCounter| {
        let runs = runs.clone();
        move || runs.count_run()
    };
    let (charge, slow, long, events, busy, released) = (
        count(runs),
        count(runs),
        count(runs),
        count(runs),
        count(runs),
        count(runs),
    );
    let charge = move |Extension(execution): Extension<Execution>, body: Bytes| async move {
        let text = format!(
            "charge {} of {}, attempt {}",
            charge(),
            body.len(),
            execution.attempt()
        );
        let headers = [
            ("location", "/charges/1"),
            ("set-cookie", "a=1"),
            ("x-request-id", "9"),
        ];
        (StatusCode::CREATED, headers, text)
    };
    let slow = move || async move {
        let number = slow();
        tokio::time::sleep(5 * SECOND).await;
        format!("slow {number}")
    };
    let events = move || async move {
        events();
        let event = axum::response::sse::Event::default().data("tick");
        Sse::new(futures::stream::iter([Ok::<_, Infallible>(event)]))
    };
    Router::new()
        .route("/charges", post(charge))
        .route("/slow", post(slow))
        .route(
            "/long",
            post(move || async move { (long(), vec![7_u8; 1024 * 1024 + 1]).1 }),
        )
        .route("/events", post(events))
        .route(
            "/busy",
            post(move || async move { (busy(), StatusCode::SERVICE_UNAVAILABLE).1 }),
        )
        .route(
            "/said",
            post(move || async move { (Extension(Verdict::Release), released().to_string()) }),
        )
}

pub(crate) fn app(runs: &RunCounter, rules: impl FnOnce(HttpLayer) -> HttpLayer) -> Router {
    app_of(routes(runs), rules)
}

pub(crate) fn app_of(routes: Router, rules: impl FnOnce(HttpLayer) -> HttpLayer) -> Router {
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new().type_base("https://errors.example/"))
        .layer(rules(layer()).single_tenant())
        .layer(error::layer());
    routes.layer(stack)
}

pub(crate) fn with_key(path: &str, key: &str, body: &'static str) -> Request<Body> {
    let request = Request::post(path).header("idempotency-key", key);
    request.body(Body::from(body)).unwrap()
}

/// A response as its client gets it.
#[derive(Debug)]
pub(crate) struct ClientResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl ClientResponse {
    pub(crate) fn is_replay(&self) -> bool {
        self.headers
            .get("idempotency-replayed")
            .is_some_and(|value| value == "true")
    }

    /// Returns the status, the kind, the `safe_new_key` hint and the `Retry-After` of a problem
    /// response.
    pub(crate) fn problem(&self) -> (u16, String, Option<bool>, Option<u64>) {
        assert_eq!(self.headers["content-type"], "application/problem+json");
        assert_eq!(self.headers["cache-control"], "no-store");
        let problem: Value = serde_json::from_slice(&self.body).unwrap();
        let kind = problem["kind"].as_str().unwrap();
        assert_eq!(problem["type"], format!("https://errors.example/{kind}"));
        assert_eq!(problem["status"], self.status);
        let after = self.headers.get("retry-after");
        let after = after.map(|value| value.to_str().unwrap().parse().unwrap());
        (
            self.status,
            kind.to_owned(),
            problem["safe_new_key"].as_bool(),
            after,
        )
    }
}

pub(crate) async fn send(app: &Router, request: Request<Body>) -> ClientResponse {
    received(app.clone().oneshot(request).await.unwrap()).await
}

pub(crate) async fn received(response: Response<Body>) -> ClientResponse {
    let (head, body) = response.into_parts();
    ClientResponse {
        status: head.status.as_u16(),
        headers: head.headers,
        body: body.collect().await.unwrap().to_bytes(),
    }
}

pub(crate) fn problem(
    status: u16,
    kind: Kind,
    is_safe: Option<bool>,
    after: Option<u64>,
) -> (u16, String, Option<bool>, Option<u64>) {
    (status, kind.label().to_owned(), is_safe, after)
}
