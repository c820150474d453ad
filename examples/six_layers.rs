//! All six layers around one axum router.
//!
//! **For a whole server, use `Stack::server` instead.** A retry and a breaker fit only routes that
//! share one dependency. Here, one broken route or a few slow uploads open the circuit for all
//! routes, and the retry waits for a route's own `Retry-After`.
//!
//! **If the handlers query a database, leave out the retry layer,** because a timeout does not stop
//! a query. See `docs/databases.md`.
//!
//! It needs the feature `idempotency`, and its paused clock needs tokio's feature `test-util`.
//! `cargo run -p mainstay-tour --bin six_layers` prints:
//!
//! ```text
//! trace context:
//!   GET /trace: 200 OK, trace 0af7651916cd43dd8448eb211c80319c
//! retry:
//!   GET /flaky: 200 OK, attempt 2
//! idempotency:
//!   POST /charges: 200 OK, receipt 1
//!   POST /charges: 200 OK, receipt 1 (replayed)
//! bulkhead:
//!   GET /slow: 503 Service Unavailable, bulkhead_full
//!   GET /slow: 200 OK, done
//! timeout:
//!   GET /hung: 504 Gateway Timeout, timeout
//! circuit breaker:
//!   GET /hung: 503 Service Unavailable, circuit_open
//! ```

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, request::Builder};
use axum::routing::{get, post};
use mainstay::Rejection;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::BulkheadLayer;
use mainstay::http::{ReplayBodyLayer, route};
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::retry::RetryLayer;
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::{TraceContext, TraceServerLayer};
use tower::{BoxError, ServiceExt};

const SECOND: Duration = Duration::from_secs(1);

fn app() -> Result<Router, BoxError> {
    // These limits are small, so that a few requests reach them. In production, start with
    // `BreakerConfig::default()`, which opens only for an outage.
    let breaker = BreakerConfig::textbook(60 * SECOND).consecutive_failures(3);
    // This store loses its keys in a restart. `docs/idempotency.md` lists the other stores.
    let store = MemoryStore::default();
    let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store)?;
    let layers = route((
        // First, so that all attempts and rejections belong to the caller's trace.
        TraceServerLayer::new("shop"),
        // It keeps a copy of the body for the retry.
        ReplayBodyLayer::new(),
        // Above the limits, so that each attempt passes them, and a backoff holds no permit.
        // A caller's key does not permit the retry of a POST. A client stack in a handler leaves
        // its retries to this layer, unless that stack has `Nested::Retry`.
        RetryLayer::http("shop", 2)?,
        // Above the breaker, so that a request that it rejects does not use up a probe.
        BulkheadLayer::http("shop", 1)?,
        // Above the timeout, so that it counts each timeout as a failure.
        BreakerLayer::http("shop", breaker)?,
        // Below the retry, so that each attempt has its own time limit.
        TimeoutLayer::http("shop", 2 * SECOND)?,
        // Innermost, so that no other layer can retry or cancel a request that has a key.
        // This shop has no users. `docs/servers.md` shows the same layers with a `scope`.
        keys.single_tenant().required(),
    ));
    Ok(Router::new()
        .route("/trace", get(trace))
        .route("/flaky", get(flaky))
        .route("/charges", post(charge))
        .route("/slow", get(slow))
        .route("/hung", get(pending::<()>))
        .route_layer(layers))
}

async fn trace() -> String {
    let context = TraceContext::current();
    context.map_or_else(String::new, |it| format!("trace {}", it.trace_id()))
}

/// Fails once.
async fn flaky() -> Result<String, StatusCode> {
    static ATTEMPT: AtomicU32 = AtomicU32::new(1);
    match ATTEMPT.fetch_add(1, Ordering::Relaxed) {
        1 => Err(StatusCode::BAD_GATEWAY),
        attempt => Ok(format!("attempt {attempt}")),
    }
}

/// Charges the card for every request, also for a duplicate.
async fn charge() -> String {
    static RECEIPT: AtomicU32 = AtomicU32::new(1);
    format!("receipt {}", RECEIPT.fetch_add(1, Ordering::Relaxed))
}

async fn slow() -> &'static str {
    tokio::time::sleep(SECOND).await;
    "done"
}

/// Sends a request, and prints its response or the kind of its rejection.
async fn send(app: &Router, request: Builder) -> Result<(), BoxError> {
    let request = request.body(Body::empty())?;
    let sent = format!("{} {}", request.method(), request.uri());
    let (head, body) = app.clone().oneshot(request).await?.into_parts();
    let text = match head.extensions.get::<Rejection>() {
        Some(rejection) => rejection.kind().label().to_owned(),
        None => String::from_utf8(to_bytes(body, 1024).await?.into())?,
    };
    let is_replay = head.headers.contains_key("idempotency-replayed");
    let note = if is_replay { " (replayed)" } else { "" };
    println!("  {sent}: {}, {text}{note}", head.status);
    Ok(())
}

// The paused clock skips the waits. In your own program, write `#[tokio::main]`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), BoxError> {
    let app = app()?;

    println!("trace context:");
    let caller = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    send(&app, Request::get("/trace").header("traceparent", caller)).await?;

    println!("retry:");
    send(&app, Request::get("/flaky")).await?;

    println!("idempotency:");
    let payment = || Request::post("/charges").header("idempotency-key", "order-1");
    send(&app, payment()).await?;
    send(&app, payment()).await?;

    println!("bulkhead:");
    let slow = || send(&app, Request::get("/slow"));
    tokio::try_join!(slow(), slow())?;

    println!("timeout:");
    send(&app, Request::get("/hung")).await?;

    // The first attempt is the third timeout. It opens the circuit, which rejects the retry.
    println!("circuit breaker:");
    send(&app, Request::get("/hung")).await
}
