use tonic::Request;
use tonic::transport::{Endpoint, server::TcpIncoming};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::guide::log::Log;
use crate::guide::trace::tests::{ID, traceparent};

#[tokio::test]
async fn lines_inside_the_stack_have_the_callers_id() {
    let (log, _default) = Log::capture("info");
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("http://{}", incoming.local_addr().unwrap());
    tokio::spawn(super::server().unwrap().serve_with_incoming(incoming));

    let mut client = HealthClient::new(Endpoint::from_shared(url).unwrap().connect_lazy());
    let mut request = Request::new(HealthCheckRequest::default());
    let metadata = request.metadata_mut();
    metadata.insert("traceparent", traceparent().parse().unwrap());
    client.check(request).await.unwrap();

    let lines = log.lines_with("processing request");
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines.iter().all(|line| line.contains(ID)), "{lines:?}");
}
