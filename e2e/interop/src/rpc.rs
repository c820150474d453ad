//! The gRPC server. Its health service is outside the layers, so a busy server still reports that
//! it is healthy.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use mainstay::error;
use mainstay::grpc::RespondLayer;
use mainstay::http::ReadBody;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::TraceServerLayer;
use test_support::tonic_fixtures::{Kit, one};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::service::LayerExt as _;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tower::{BoxError, ServiceBuilder};

use crate::work::Work;

pub(crate) async fn serve() -> Result<SocketAddr, BoxError> {
    let busy = BulkheadConfig::default()
        .concurrency(2)
        .retry_hint(Duration::from_millis(300));
    let limit = TimeoutConfig::default().limit(Duration::from_secs(1));
    let store = MemoryStore::new(MemoryStoreConfig::default())?;
    let once = IdempotencyLayer::grpc("rpc", IdempotencyConfig::default(), store)?;
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new())
        .layer(TraceServerLayer::new("rpc"))
        .layer(DeadlineServerLayer::grpc(
            "rpc",
            DeadlineServerConfig::default(),
        )?)
        .layer(BulkheadLayer::grpc("rpc", busy)?)
        .layer(TimeoutLayer::grpc("rpc", limit)?)
        .layer(once.single_tenant())
        .layer(error::layer())
        .map_request(|request: Request<ReadBody<Body>>| request.map(Body::new))
        .into_inner();
    let kit = Kit::new(|_method, request| async move {
        let work: Work = serde_json::from_slice(request.get_ref())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let done = work.run().await;
        if work.fails {
            return Err(Status::failed_precondition(
                "the request asked for a failure",
            ));
        }
        Ok(one(serde_json::to_vec(&done).unwrap_or_default()))
    });
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_serving::<Kit>().await;

    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?;
    let server = Server::builder()
        .add_service(stack.named_layer(kit))
        .add_service(health);
    tokio::spawn(server.serve_with_incoming(incoming));
    Ok(address)
}
