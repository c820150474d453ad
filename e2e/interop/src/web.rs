//! The HTTP server.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use axum::extract::Query;
use axum::http::StatusCode;
use axum::routing::{any, post};
use axum::{Json, Router};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use mainstay::error;
use mainstay::http::RespondLayer;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::TraceServerLayer;
use tokio::net::TcpListener;
use tower::{BoxError, ServiceBuilder};

use crate::work::{Done, Work};
use crate::{calls, older_tracer};

pub(crate) async fn serve() -> Result<SocketAddr, BoxError> {
    let router = protected()?
        .merge(circuit()?)
        .merge(client())
        .route("/older-tracer", any(older_tracer::continue_trace));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(address)
}

async fn work(Query(work): Query<Work>) -> (StatusCode, Json<Done>) {
    let done = work.run().await;
    let status = if work.fails {
        StatusCode::INTERNAL_SERVER_ERROR
    } else {
        StatusCode::OK
    };
    (status, Json(done))
}

/// `/work`: the recommended stack with small limits.
fn protected() -> Result<Router, BoxError> {
    let store = MemoryStore::new(MemoryStoreConfig::default())?;
    let once = IdempotencyLayer::http("web", IdempotencyConfig::default(), store)?;
    let limit = TimeoutConfig::default().limit(Duration::from_secs(1));
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(TraceServerLayer::new("web"))
        .layer(DeadlineServerLayer::http(
            "web",
            DeadlineServerConfig::default(),
        )?)
        .layer(BulkheadLayer::http(
            "web",
            BulkheadConfig::default().concurrency(2),
        )?)
        .layer(TimeoutLayer::http("web", limit)?)
        .layer(once.single_tenant())
        .layer(error::layer());
    Ok(Router::new().route("/work", any(work)).layer(stack))
}

/// `/circuit`: a breaker that opens for half a second after two failures.
fn circuit() -> Result<Router, BoxError> {
    let config = BreakerConfig::default()
        .consecutive_failures(NonZeroU32::new(2))
        .open_base(Duration::from_millis(500));
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(BreakerLayer::http("circuit", config)?)
        .layer(error::layer());
    Ok(Router::new().route("/circuit", any(work)).layer(stack))
}

/// `/calls` and `/rpc`: clients that continue the trace of the request.
fn client() -> Router {
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(TraceServerLayer::new("calls"))
        .layer(error::layer());
    let routes = Router::new()
        .route("/calls", post(calls::http))
        .route("/rpc", post(calls::grpc));
    routes.layer(stack)
}
