//! The server: a service with layers, and a health service without.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineServerConfig, DeadlineServerLayer};
use mainstay::error;
use mainstay::grpc::RespondLayer;
use mainstay::shutdown::Shutdown;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::TraceServerLayer;
use tonic::service::LayerExt;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use tower::{BoxError, ServiceBuilder};

use crate::shop::stock_server::{Stock, StockServer};
use crate::shop::{AuditReply, AuditRequest, CountReply, CountRequest};

struct Shelf;

#[tonic::async_trait]
impl Stock for Shelf {
    async fn count(&self, request: Request<CountRequest>) -> Result<Response<CountReply>, Status> {
        // Each retry contains the number of earlier attempts.
        if request
            .metadata()
            .get("grpc-previous-rpc-attempts")
            .is_none()
        {
            return Err(Status::unavailable("the shelf is being moved"));
        }
        let item = request.into_inner().item;
        Ok(Response::new(CountReply {
            count: u32::from(item == "tea") * 7,
        }))
    }

    async fn audit(&self, _: Request<AuditRequest>) -> Result<Response<AuditReply>, Status> {
        tokio::time::sleep(Duration::from_secs(60)).await;
        Ok(Response::new(AuditReply {}))
    }
}

pub fn serve(shutdown: Shutdown) -> Result<(Shutdown, SocketAddr), BoxError> {
    let capacity = BulkheadConfig::default().concurrency(1).queue(0);
    let limit = TimeoutConfig::default().limit(Duration::from_secs(10));
    let stack = ServiceBuilder::new()
        .layer(RespondLayer::new()) // outermost: turns rejections into a status
        .layer(TraceServerLayer::new("stock"))
        .layer(DeadlineServerLayer::grpc(
            "stock",
            DeadlineServerConfig::default(),
        )?)
        .layer(BulkheadLayer::grpc("stock", capacity)?)
        .layer(TimeoutLayer::grpc("stock", limit)?)
        .layer(error::layer()); // innermost: tonic's services fail with `Infallible`

    // `Server::builder().layer(stack)` would also wrap the health service.
    let stock = stack.named_layer(StockServer::new(Shelf));
    let (reporter, health) = tonic_health::server::health_reporter();
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?;
    let shutdown = shutdown.server("stock", |stop| async move {
        reporter.set_serving::<StockServer<Shelf>>().await;
        let server = Server::builder().add_service(health).add_service(stock);
        server.serve_with_incoming_shutdown(incoming, stop).await
    });
    Ok((shutdown, address))
}
