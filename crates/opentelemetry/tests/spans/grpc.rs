//! A client and a server of tonic.

use mainstay::grpc::IdempotentMethods;
use mainstay::stack::Stack;
use mainstay_opentelemetry::WithOpenTelemetry as _;
use opentelemetry::trace::SpanKind;
use tonic::transport::{Endpoint, Server, server::TcpIncoming};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::fixtures::{Spans, assert_child, attribute, error};

#[tokio::test]
async fn failed_call_of_tonic_has_its_code_on_both_sides() {
    let spans = Spans::record();
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", incoming.local_addr().unwrap());
    let api = Stack::grpc_server("api").opentelemetry().build().unwrap();
    let (_reporter, health) = tonic_health::server::health_reporter();
    let server = Server::builder().layer(api).add_service(health);
    tokio::spawn(server.serve_with_incoming(incoming));

    let stack = Stack::tonic_client("health", IdempotentMethods::default());
    let channel = Endpoint::from_shared(url).unwrap().connect_lazy();
    let mut client = HealthClient::new(stack.opentelemetry().build().unwrap().service(channel));
    let service = "missing".to_owned();
    let call = client.check(HealthCheckRequest { service });
    assert_eq!(call.await.unwrap_err().code(), tonic::Code::NotFound);

    let [request, attempt] = &spans.all()[..] else {
        panic!("{:#?}", spans.all());
    };
    assert_eq!(request.span_kind, SpanKind::Server);
    assert_child(request, attempt);
    for span in [request, attempt] {
        assert_eq!(span.name, "grpc.health.v1.Health/Check");
        assert_eq!(attribute(span, "rpc.method").unwrap(), span.name);
        let code = attribute(span, "rpc.response.status_code");
        assert_eq!(code.unwrap(), "NOT_FOUND");
    }
    assert_eq!(error(request), None);
    assert_eq!(error(attempt).unwrap(), "NOT_FOUND");
}
