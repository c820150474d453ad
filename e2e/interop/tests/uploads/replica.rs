//! A server whose routes reject requests without reading their bodies.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{BoxError, Router};
use futures::{StreamExt as _, poll, stream};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::BulkheadConfig;
use mainstay::http::{DrainBodyLayer, route};
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::Stack;
use tokio::net::TcpListener;
use tokio::task::yield_now;
use tower::ServiceExt as _;

/// Each path that rejects uploads, and its status.
pub(crate) const REJECTIONS: [(&str, u16); 4] = [
    ("/full", 503),
    ("/limited", 429),
    ("/private", 401),
    ("/small", 413),
];

const HOUR: Duration = Duration::from_hours(1);

pub(crate) async fn start() -> SocketAddr {
    let app = app().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, app).into_future());
    address
}

async fn read(_body: Bytes) {}

/// Returns a body that fails after hyper has sent its first part.
async fn cut_response() -> Body {
    let first = stream::once(async { Ok("first part") });
    let failure = stream::once(async {
        yield_now().await;
        Err(io::Error::other("the source has failed"))
    });
    Body::from_stream(first.chain(failure))
}

async fn app() -> Result<Router, BoxError> {
    let opens_at_once = BreakerConfig::textbook(HOUR).consecutive_failures(NonZeroU32::new(1));
    let breaker = route(BreakerLayer::http("stock", opens_at_once)?);
    let fails = async || StatusCode::INTERNAL_SERVER_ERROR;
    Ok(Router::new()
        .route("/orders", post(read))
        .route("/cut", post(cut_response))
        .route("/stock", get(fails).layer(breaker))
        .route("/private", post(async || StatusCode::UNAUTHORIZED))
        .route("/small", post(read).layer(DefaultBodyLimit::max(1000)))
        .merge(full_bulkhead().await?)
        .merge(exhausted_rate_limit().await?)
        .layer(DrainBodyLayer::new()))
}

async fn full_bulkhead() -> Result<Router, BoxError> {
    let one_permit = BulkheadConfig::default().concurrency(1);
    let stack = Stack::server("full").bulkhead(one_permit).timeout(HOUR);
    let routes = Router::new()
        .route("/full", post(read).get(pending::<()>))
        .layer(stack.build()?);
    let request = Request::get("/full").body(Body::empty())?;
    let mut holds_the_permit = Box::pin(routes.clone().oneshot(request));
    assert!(poll!(&mut holds_the_permit).is_pending());
    tokio::spawn(holds_the_permit);
    Ok(routes)
}

async fn exhausted_rate_limit() -> Result<Router, BoxError> {
    let limit = RateLayer::http("limited", Rate::per_hour(1))?;
    let routes = Router::new().route("/limited", post(read).layer(route(limit)));
    let request = Request::post("/limited").body(Body::empty())?;
    routes.clone().oneshot(request).await?;
    Ok(routes)
}
