use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use mainstay::grpc::IdempotentMethods;
use mainstay::stack::Stack;
use tonic::Code;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{Layer as _, service_fn};

use super::*;

#[tokio::test(start_paused = true)]
async fn client_that_retries_unavailable_orders_once() {
    static ORDERS: AtomicU32 = AtomicU32::new(0);
    main().unwrap();
    let order = service_fn(|_: http::Request<Body>| {
        ORDERS.fetch_add(1, Relaxed);
        pending::<Result<http::Response<Body>, Infallible>>()
    });
    let timeout = TimeoutLayer::grpc("stock", Duration::from_secs(2)).unwrap();
    let add_metadata = MapResponseLayer::new(|mut response: http::Response<Body>| {
        response.headers_mut().insert("shop", 7.into());
        response
    });
    let own = MapResponseLayer::new(own_message);
    let server = (own, add_metadata, grpc::server(timeout)).layer(order);

    let all = IdempotentMethods::new(["/grpc.health.v1.Health/*"]).unwrap();
    let stack = Stack::tonic_client("stock", all).retry_codes([Code::Unavailable]);
    let mut client = HealthClient::new(stack.build().unwrap().boxed(server));
    let status = client
        .check(HealthCheckRequest::default())
        .await
        .unwrap_err();
    assert_eq!(ORDERS.load(Relaxed), 1);
    assert_eq!(status.code(), Code::DeadlineExceeded);
    assert_eq!(status.message(), "too slow");
    assert_eq!(status.metadata().get("shop").unwrap(), "7");
}
