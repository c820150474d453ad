use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use mainstay::stack::Stack;
use tonic::service::{InterceptorLayer, LayerExt, Routes};
use tonic::{Code, Request};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::require_key;

#[tokio::test(start_paused = true)]
async fn method_runs_only_with_a_key() {
    let config = IdempotencyConfig::at_most_once();
    let keys = IdempotencyLayer::grpc("stock", config, MemoryStore::default()).unwrap();
    let stack = Stack::grpc_server("stock").idempotency(keys.single_tenant());
    // Inside the stack, an interceptor stands in for the first line of a method.
    let first_line = InterceptorLayer::new(|request| require_key().map(|_| request));
    let (_, service) = tonic_health::server::health_reporter();
    let service = (stack.build().unwrap(), first_line).named_layer(service);
    let mut client = HealthClient::new(Routes::new(service));

    let status = client
        .check(HealthCheckRequest::default())
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    let mut keyed = Request::new(HealthCheckRequest::default());
    keyed.metadata_mut().insert("idempotency-key", 7.into());
    client.check(keyed).await.unwrap();
}
