//! Everything that is measured: servers behind layers, and clients.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::error_handling::HandleErrorLayer;
use axum::extract::Request;
use axum::routing::get;
use http::StatusCode;
use http::header::HOST;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::DeadlineServerLayer;
use mainstay::http::{ByStatus, CoverBody, RespondLayer};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use mainstay::timeout::TimeoutLayer;
use mainstay::trace::TraceServerLayer;
use tower::{BoxError, ServiceBuilder};

use crate::clients::{self, MakeClient};

pub const RESPONSE: &str = "hello\n";
/// The default of our bulkhead.
const CONCURRENCY: usize = 1_000;
const LIMIT: Duration = Duration::from_secs(30);

pub struct Subject {
    pub name: &'static str,
    pub server: Router,
    pub client: MakeClient,
}

/// The first subject is what the others are compared with.
pub fn servers() -> Vec<Subject> {
    // `docs/servers.md` has the order.
    let with = || ServiceBuilder::new().layer(RespondLayer::new());
    let trace = || TraceServerLayer::new("api").attach(false);
    let deadline = || {
        let layer = DeadlineServerLayer::new("api", LIMIT).expect("valid");
        let cover = CoverBody::new("api").same_type(Body::new);
        layer.attach(false).cover(cover)
    };
    let bulkhead = || BulkheadLayer::http("api", BulkheadConfig::default()).expect("valid");
    let limited = |config| {
        let bulkhead = BulkheadLayer::http("api", config).expect("valid");
        app().layer(
            with()
                .layer(bulkhead.classify(ByStatus))
                .layer(mainstay::error::layer()),
        )
    };
    // The minimum is above the size of a batch, so that a busy machine causes no rejection.
    let adaptive = BulkheadConfig::default()
        .adaptive(true)
        .min_concurrency(100);
    let shedding = BulkheadConfig::default().queue(100).by_priority(true);
    let rate = || RateLayer::http("api", Rate::per_second(u32::MAX)).expect("valid");
    let client = |request: &Request| request.headers().get(HOST).map(RateKey::of);
    let timeout = || TimeoutLayer::http("api", LIMIT).expect("valid");
    let error = mainstay::error::layer;

    let tower = ServiceBuilder::new()
        .layer(HandleErrorLayer::new(|_: BoxError| async {
            StatusCode::SERVICE_UNAVAILABLE
        }))
        .load_shed()
        .concurrency_limit(CONCURRENCY)
        .timeout(LIMIT);
    let stack = || Stack::server("api").deadline(LIMIT);
    let fewer = stack()
        .map_trace(|trace| trace.attach(false))
        .map_deadline(|deadline| {
            let cover = CoverBody::new("api").same_type(Body::new);
            deadline.attach(false).cover(cover)
        });
    let by_hand = with()
        .layer(TraceServerLayer::new("api"))
        .layer(DeadlineServerLayer::http("api", LIMIT).expect("valid"))
        .layer(bulkhead())
        .layer(timeout())
        .layer(error());
    let both = with().layer(bulkhead()).layer(timeout()).layer(error());
    let servers = [
        ("the route alone", app()),
        (
            "a layer that does nothing",
            app().layer(
                ServiceBuilder::new().map_request(|request: axum::extract::Request| request),
            ),
        ),
        (
            "tower: load shed, concurrency limit, timeout",
            app().layer(tower),
        ),
        ("bulkhead and timeout", app().layer(both)),
        (
            "`Stack::server`",
            app().layer(stack().build().expect("valid")),
        ),
        ("the same, written by hand", app().layer(by_hand)),
        (
            "the same with fewer allocations",
            app().layer(fewer.build().expect("valid")),
        ),
        ("respond and error", app().layer(with().layer(error()))),
        ("trace", app().layer(with().layer(trace()).layer(error()))),
        (
            "deadline",
            app().layer(with().layer(deadline()).layer(error())),
        ),
        (
            "bulkhead",
            app().layer(with().layer(bulkhead()).layer(error())),
        ),
        ("adaptive bulkhead", limited(adaptive)),
        ("bulkhead that sheds", limited(shedding)),
        (
            "rate limit",
            app().layer(with().layer(rate()).layer(error())),
        ),
        (
            "rate limit for each client",
            app().layer(with().layer(rate().key(client)).layer(error())),
        ),
        (
            "timeout",
            app().layer(with().layer(timeout()).layer(error())),
        ),
    ];
    let subject = |(name, server)| Subject {
        name,
        server,
        client: clients::bare(),
    };
    servers.into_iter().map(subject).collect()
}

pub fn clients() -> Vec<Subject> {
    let subject = |(name, client)| Subject {
        name,
        server: app(),
        client,
    };
    let all = clients::all().into_iter().chain(clients::optional());
    all.map(subject).collect()
}

/// A handler that is ready at once, and one that is pending once.
fn app() -> Router {
    let pending = async || {
        tokio::task::yield_now().await;
        RESPONSE
    };
    Router::new()
        .route("/ready", get(async || RESPONSE))
        .route("/pending", get(pending))
}
