//! A stack for HTTP around a gRPC service, which `docs/grpc.md` warns of.

use std::future::pending;

use axum::Router;
use bytes::Bytes;
use mainstay::stack::Stack;
use test_support::tonic_fixtures::{Kit, KitClient};
use tonic::Code;

#[tokio::test(start_paused = true)]
async fn rejection_reaches_a_plain_client_as_internal() {
    let hangs = Router::new().fallback_service(tower::ServiceExt::map_request(
        Kit::new(|_, _| pending()),
        |request: axum::extract::Request| request.map(tonic::body::Body::new),
    ));
    let for_http = Stack::server("kit").build().unwrap();
    let for_grpc = Stack::grpc_server("kit").build().unwrap();
    for (server, code) in [
        (hangs.clone().layer(for_http), Code::Internal),
        (hangs.layer(for_grpc), Code::DeadlineExceeded),
    ] {
        let mut client = KitClient::new(server);
        let result = client.unary("/kit.Kit/Get", Bytes::new()).await;
        assert_eq!(result.unwrap_err().code(), code);
    }
}
