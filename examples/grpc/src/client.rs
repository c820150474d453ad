//! The generated client, with its stack.

use std::net::SocketAddr;
use std::time::Duration;

use mainstay::grpc::IdempotentMethods;
use mainstay::stack::{Stack, TonicChannel};
use tonic::codegen::http::{HeaderValue, Request};
use tonic::transport::Endpoint;
use tower::BoxError;
use tower::util::MapRequestLayer;

use crate::shop::stock_client::StockClient;

/// The type for the field of a struct. Clone it for each call: the clones share the circuit.
pub type Stock = StockClient<TonicChannel>;

pub fn connect(address: SocketAddr, token: &str) -> Result<Stock, BoxError> {
    let mut authorization = HeaderValue::try_from(format!("Bearer {token}"))?;
    authorization.set_sensitive(true);
    let authorize = MapRequestLayer::new(move |mut request: Request<_>| {
        let headers = request.headers_mut();
        headers.insert("authorization", authorization.clone());
        request
    });

    // Every gRPC call is a POST, so the stack needs the names of the methods that it may retry.
    let reads = IdempotentMethods::new(["/shop.v1.Stock/Count", "/shop.v1.Stock/Watch"])?;
    let stack = Stack::tonic_client("stock", reads)
        // This write gets an idempotency key, which makes its retries safe too.
        .keyed_writes(["/shop.v1.Stock/Reserve"])
        .timeout(Duration::from_secs(5)) // for each attempt
        .trace()
        .around_call(authorize)
        .build()?;
    let channel = Endpoint::from_shared(format!("http://{address}"))?
        // With TLS, also set `ClientTlsConfig::timeout`, for the handshake.
        .connect_timeout(Duration::from_secs(1))
        // Without pings, each retry would use a connection that has gone silent.
        .http2_keep_alive_interval(Duration::from_secs(30))
        .connect_lazy();
    Ok(StockClient::new(stack.boxed(channel)))
}
