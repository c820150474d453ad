use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use mainstay::{Kind, Rejection, grpc};
use tokio::io::DuplexStream;
use tokio::time::{Instant, sleep};
use tonic::transport::Endpoint;
use tonic::{Code, Status, body::Body};
use tonic_health::pb::HealthCheckRequest;
use tower::service_fn;

use crate::ms;

include!(concat!(
    env!("OUT_DIR"),
    "/readme-a-tonic-server-and-client.rs"
));

/// Returns a channel, and the other end of its connection.
fn connection() -> (
    Channel,
    impl futures::Stream<Item = io::Result<DuplexStream>>,
) {
    let (near, far) = tokio::io::duplex(1 << 20);
    let mut near = Some(TokioIo::new(near));
    let connect = service_fn(move |_| ready(near.take().ok_or("the connection is used")));
    let channel = Endpoint::from_static("http://stock").connect_with_connector_lazy(connect);
    (channel, stream::iter([Ok(far)]).chain(stream::pending()))
}

/// Returns the README's client, for a server that responds to each call with `respond`.
fn client_of<F>(respond: fn() -> F) -> (HealthClient<TonicChannel>, Arc<AtomicU32>)
where
    F: Future<Output = Status> + Send + 'static,
{
    let attempts = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&attempts);
    let service = service_fn(move |request: http::Request<Body>| {
        assert!(request.headers().contains_key("traceparent"));
        counter.fetch_add(1, Relaxed);
        async move { Ok::<_, Infallible>(respond().await.into_http::<Body>()) }
    });
    let (channel, incoming) = connection();
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    (client(channel).unwrap(), attempts)
}

#[tokio::test(start_paused = true)]
async fn server_rejects_the_call_above_its_limit() {
    let (channel, incoming) = connection();
    tokio::spawn(server().unwrap().serve_with_incoming(incoming));
    let mut client = client(channel).unwrap();
    // Each open stream holds a permit.
    let mut watches = Vec::new();
    for _ in 0..200 {
        client.check(HealthCheckRequest::default()).await.unwrap();
        watches.push(client.watch(HealthCheckRequest::default()).await.unwrap());
    }
    let rejected = client.check(HealthCheckRequest::default()).await;
    assert_eq!(rejected.unwrap_err().code(), Code::ResourceExhausted);

    watches.pop();
    sleep(ms(1)).await;
    client.check(HealthCheckRequest::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn client_retries_only_the_listed_method() {
    let (mut client, attempts) = client_of(|| ready(Status::unavailable("down")));
    let listed = client.check(HealthCheckRequest::default()).await;
    assert_eq!(listed.unwrap_err().code(), Code::Unavailable);
    assert_eq!(attempts.swap(0, Relaxed), 3);

    let other = client.watch(HealthCheckRequest::default()).await;
    assert_eq!(other.unwrap_err().code(), Code::Unavailable);
    assert_eq!(attempts.load(Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn timeout_of_30_s_arrives_as_a_status() {
    let (mut client, _) = client_of(pending);
    let start = Instant::now();
    let result = client.watch(HealthCheckRequest::default()).await;
    let status = result.unwrap_err();
    assert_eq!(start.elapsed().as_secs(), 30);
    assert_eq!(status.code(), Code::DeadlineExceeded);
    let kind = grpc::rejection(&status).map(Rejection::kind);
    assert_eq!(kind, Some(Kind::Timeout));
}
