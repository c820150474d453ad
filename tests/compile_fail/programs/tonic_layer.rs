//! With only `error::layer()`, a server of tonic compiles, and a rejection resets the stream.
//! So the error names the layers for gRPC.

use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tonic::service::LayerExt;

fn main() {
    let timeout = TimeoutLayer::grpc("stock", TimeoutConfig::default()).unwrap();
    let (_, stock) = tonic_health::server::health_reporter();

    tonic::transport::Server::builder().add_service(timeout.named_layer(stock));
}
