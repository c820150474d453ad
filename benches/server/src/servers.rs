//! Servers with and without layers.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::routing::{get, put};
use http::header::{CACHE_CONTROL, HOST};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::DeadlineServerLayer;
use mainstay::error;
use mainstay::http::{ByStatus, CoverBody, RespondLayer};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceServerLayer;
use tower::util::MapRequestLayer;

use crate::peers::{self, Case};

pub const RESPONSE: &str = "hello\n";
pub const LIMIT: Duration = Duration::from_secs(30);

/// The route behind these layers, and behind the two that every server needs.
macro_rules! behind {
    ($($layer:expr),*) => {
        app().layer((RespondLayer::new(), $($layer,)* error::layer()))
    };
}

pub fn stacks() -> Vec<(&'static str, Router)> {
    let default = Stack::server("public").build().expect("valid");
    let stack = Stack::server("api").read_deadline().deadline(LIMIT);
    let stack = stack.build().expect("valid");
    let bulkhead = BulkheadLayer::http("api", BulkheadConfig::default()).expect("valid");
    let timeout = TimeoutLayer::http("api", LIMIT).expect("valid");
    vec![
        ("the route alone", app()),
        (
            "tower: load shed, concurrency limit, timeout",
            peers::tower_server(),
        ),
        ("**`Stack::server`**", app().layer(default)),
        (
            "the same case with tower-resilience",
            peers::tower_resilience_server(Case::Default),
        ),
        (
            "the same case with seatbelt",
            peers::seatbelt_server(Case::Default),
        ),
        (
            "**`Stack::server` with `read_deadline`**",
            app().layer(stack),
        ),
        (
            "the same case with tower-resilience",
            peers::tower_resilience_server(Case::Deadline),
        ),
        (
            "the same case with seatbelt",
            peers::seatbelt_server(Case::Deadline),
        ),
        ("**bulkhead, timeout**", behind!(bulkhead, timeout)),
        (
            "these two with tower-resilience",
            peers::tower_resilience_server(Case::TwoLayers),
        ),
        (
            "these two with seatbelt",
            peers::seatbelt_server(Case::TwoLayers),
        ),
    ]
}

pub fn layers() -> Vec<(&'static str, Router)> {
    let cover = || CoverBody::new("api").same_type(Body::new);
    let deadline = DeadlineServerLayer::new("api", LIMIT).expect("valid");
    let bulkhead = BulkheadLayer::http("api", BulkheadConfig::default()).expect("valid");
    let limited = |config| {
        let bulkhead = BulkheadLayer::http("api", config).expect("valid");
        behind!(bulkhead.classify(ByStatus))
    };
    // The minimum is above the size of a batch, so that a busy machine causes no rejection.
    let adaptive = BulkheadConfig::default()
        .adaptive(true)
        .min_concurrency(100);
    let shedding = BulkheadConfig::default().queue(100).by_priority(true);
    let rate = || RateLayer::http("api", Rate::per_second(u32::MAX)).expect("valid");
    let client = |request: &Request| request.headers().get(HOST).map(RateKey::of);
    let timeout = TimeoutLayer::http("api", LIMIT).expect("valid");
    let fewer = Stack::server("api")
        .read_deadline()
        .deadline(LIMIT)
        .map_trace(|trace| trace.attach(false))
        .map_bulkhead(|bulkhead| bulkhead.attach(false))
        .map_deadline(|deadline| deadline.attach(false).cover(cover()));
    let nothing = MapRequestLayer::new(|request: Request| request);
    vec![
        ("the route alone", app()),
        ("a layer that does nothing", app().layer(nothing)),
        ("respond and error", behind!()),
        ("trace", behind!(TraceServerLayer::new("api").attach(false))),
        ("deadline", behind!(deadline.attach(false).cover(cover()))),
        ("bulkhead", behind!(bulkhead)),
        ("adaptive bulkhead", limited(adaptive)),
        ("bulkhead that sheds", limited(shedding)),
        ("rate limit", behind!(rate())),
        ("rate limit for each client", behind!(rate().key(client))),
        ("timeout", behind!(timeout)),
        (
            "`Stack::server` with fewer allocations",
            app().layer(fewer.build().expect("valid")),
        ),
    ]
}

/// A handler that is ready at once, one that is pending once, and one that reads a body.
pub fn app() -> Router {
    let pending = async || {
        tokio::task::yield_now().await;
        RESPONSE
    };
    Router::new()
        .route("/ready", get(async || RESPONSE))
        .route(
            "/stored",
            get(async || ([(CACHE_CONTROL, "max-age=3600")], RESPONSE)),
        )
        .route("/pending", get(pending))
        .route("/upload", put(async |_: Bytes| RESPONSE))
}
