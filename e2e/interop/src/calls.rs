//! The clients: they make the calls that a request lists, and respond with the results.

use std::time::Duration;

use axum::Json;
use axum::http::{Method, Request, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{Deadline, DeadlineClientConfig, DeadlineClientLayer};
use mainstay::grpc::{IdempotentMethods, RespondLayer};
use mainstay::http::{ReplayBody, ReplayBodyLayer};
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::{TraceClientLayer, Writer};
use mainstay::{Error, error};
use serde::{Deserialize, Serialize};
use test_support::tonic_fixtures::{KitClient, answered, read};
use tokio::time::{Instant, sleep};
use tonic::body::Body;
use tonic::transport::Endpoint;
use tower::{BoxError, Service as _, ServiceBuilder, ServiceExt as _};

/// Calls through one stack, one after another.
#[derive(Debug, Deserialize)]
pub(crate) struct Calls {
    method: String,
    urls: Vec<String>,
    /// The pause between two calls.
    #[serde(default)]
    pause_ms: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Results {
    /// The status of each response, or the error.
    results: Vec<String>,
    seconds: f64,
}

type Answer = Result<Json<Results>, (StatusCode, String)>;

fn failed(error: BoxError) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

pub(crate) async fn http(Json(calls): Json<Calls>) -> Answer {
    call(calls).await.map(Json).map_err(failed)
}

async fn call(calls: Calls) -> Result<Results, BoxError> {
    let limit = TimeoutConfig::default().limit(Duration::from_secs(2));
    let mut client = ServiceBuilder::new()
        .layer(IdempotencyKeyLayer::http("peer"))
        .layer(BulkheadLayer::http("peer", BulkheadConfig::default())?)
        .layer(RetryLayer::http("peer", RetryConfig::default())?)
        .layer(BreakerLayer::http("peer", BreakerConfig::default())?)
        .layer(TimeoutLayer::http("peer", limit)?)
        .layer(TraceClientLayer::new("peer").writer(Writer::Forward))
        .layer(DeadlineClientLayer::http(
            "peer",
            DeadlineClientConfig::default(),
        )?)
        .layer(error::layer())
        .service(Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>());
    let method: Method = calls.method.parse()?;
    let began = Instant::now();
    let mut results = Vec::new();
    for url in calls.urls {
        let request = Request::builder().method(method.clone()).uri(url);
        let result = match client
            .ready()
            .await?
            .call(request.body(Full::default())?)
            .await
        {
            Ok(response) => {
                let status = response.status();
                response.into_body().collect().await?;
                status.as_u16().to_string()
            }
            Err(Error::Rejected(rejection)) => rejection.kind().label().to_owned(),
            Err(error) => error.to_string(),
        };
        results.push(result);
        sleep(Duration::from_millis(calls.pause_ms)).await;
    }
    let seconds = began.elapsed().as_secs_f64();
    Ok(Results { results, seconds })
}

/// One call of `/kit.Kit/Work`.
#[derive(Debug, Deserialize)]
pub(crate) struct Rpc {
    address: String,
    message: String,
    deadline_ms: u64,
}

pub(crate) async fn grpc(Json(rpc): Json<Rpc>) -> Answer {
    call_rpc(rpc).await.map(Json).map_err(failed)
}

async fn call_rpc(rpc: Rpc) -> Result<Results, BoxError> {
    let limit = TimeoutConfig::default().limit(Duration::from_secs(2));
    let channel = Endpoint::from_shared(format!("http://{}", rpc.address))?.connect_lazy();
    let stack = ServiceBuilder::new()
        .map_response(read)
        .layer(RespondLayer::new())
        .layer(BulkheadLayer::grpc("peer", BulkheadConfig::default())?)
        .layer(ReplayBodyLayer::new())
        .layer(
            RetryLayer::grpc("peer", RetryConfig::default())?
                .replay(IdempotentMethods::new(["/kit.Kit/Work"])?),
        )
        .layer(BreakerLayer::grpc("peer", BreakerConfig::default())?)
        .layer(TimeoutLayer::grpc("peer", limit)?)
        .layer(TraceClientLayer::new("peer").writer(Writer::Forward))
        .layer(DeadlineClientLayer::grpc(
            "peer",
            DeadlineClientConfig::default(),
        )?)
        .map_result(answered)
        .layer(error::layer())
        .map_request(|request: Request<ReplayBody<Body>>| request.map(Body::new))
        .service(channel);
    let mut client = KitClient::new(stack);
    let began = Instant::now();
    let call = client.unary("/kit.Kit/Work", rpc.message.into());
    let deadline = Deadline::within(Duration::from_millis(rpc.deadline_ms));
    let result = match deadline.scope(call).await {
        Ok(reply) => String::from_utf8(reply.to_vec())?,
        Err(status) => format!("{:?}", status.code()),
    };
    let seconds = began.elapsed().as_secs_f64();
    Ok(Results {
        results: vec![result],
        seconds,
    })
}
