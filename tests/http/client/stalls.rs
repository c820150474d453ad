//! Stalled response bodies, with the recommended client over HTTP.
//!
//! The paused clock advances whenever all tasks wait.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, TimedBody};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Error, Kind, Rejection, error};
use test_support::SECOND;
use tower::{BoxError, Service, ServiceBuilder, ServiceExt};

use super::fixtures::{Server, Then, get, rejection};

/// The response headers, and 2 of 10 bytes of the body.
const BEGUN: &str = "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nab";
const BUSY: &str =
    "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

type TimedResponse = Response<TimedBody<hyper::body::Incoming>>;

fn client(
    server: &Server,
) -> impl Service<
    Request<Full<Bytes>>,
    Response = TimedResponse,
    Error = Error<hyper_util::client::legacy::Error>,
    Future: Send,
> + Clone
+ use<> {
    let idle = BodyTimeoutConfig::default().idle(5 * SECOND);
    ServiceBuilder::new()
        .layer(BulkheadLayer::http("files", BulkheadConfig::default()).unwrap())
        .layer(RetryLayer::http("files", RetryConfig::default()).unwrap())
        .layer(BreakerLayer::http("files", BreakerConfig::default()).unwrap())
        .layer(BodyTimeoutLayer::new("files", idle).unwrap())
        .layer(TimeoutLayer::http("files", TimeoutConfig::default()).unwrap())
        .layer(error::layer())
        .service(server.client())
}

/// Reads the body. Returns the rejection that ended it, and the complete message.
async fn ended(response: TimedResponse) -> (Rejection, String) {
    assert_eq!(response.status(), 200);
    let error: BoxError = response.into_body().collect().await.unwrap_err();
    (rejection(&error).clone(), error.to_string())
}

#[track_caller]
fn assert_contains(message: &str, parts: [&str; 3]) {
    let found = parts.iter().all(|part| message.contains(part));
    assert!(found, "{message}");
}

#[tokio::test(start_paused = true)]
async fn idle_limit_ends_a_stalled_body_and_reports_its_duration() {
    let server = Server::new(|_| (BEGUN, Then::Stall));
    let response = client(&server).oneshot(get()).await.unwrap();
    let (rejection, message) = ended(response).await;
    assert_eq!(rejection.kind(), Kind::Timeout);
    let (limit, elapsed) = rejection.limit_and_elapsed().unwrap();
    assert_eq!((limit, elapsed.as_secs()), (5 * SECOND, 5));
    assert_contains(
        &message,
        ["files: the body stalled", "of 5s", "no data for the last 5"],
    );
}

#[tokio::test(start_paused = true)]
async fn deadline_of_the_request_ends_a_stalled_body() {
    let server = Server::new(|_| (BEGUN, Then::Stall));
    let mut request = get();
    Deadline::within(SECOND).attach(request.extensions_mut());
    let response = client(&server).oneshot(request).await.unwrap();
    let (rejection, message) = ended(response).await;
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    let passed = "files: the deadline passed before the end of the body";
    assert_contains(&message, [passed, "of ", "no data for the last "]);
}

#[tokio::test(start_paused = true)]
async fn deadline_of_a_scope_ends_a_body_read_after_the_scope() {
    let server = Server::new(|_| (BEGUN, Then::Stall));
    let call = client(&server).oneshot(get());
    let response = Deadline::within(SECOND).scope(call).await.unwrap();
    assert_eq!(Deadline::current(), None);
    let (rejection, _) = ended(response).await;
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
}

/// The retry sends the second attempt when it is polled. In this test, that is outside of the
/// scope.
#[tokio::test(start_paused = true)]
async fn deadline_of_a_scope_applies_to_the_body_of_a_retry() {
    let server = Server::new(|number| match number {
        1 => (BUSY, Then::Close),
        _ => (BEGUN, Then::Stall),
    });
    let mut client = client(&server);
    let request = get();
    client.ready().await.unwrap();
    let mut request = Some(request);
    let call = poll_fn(|_| Poll::Ready(client.call(request.take().unwrap())));
    let call = Deadline::within(2 * SECOND).scope(call).await;
    let (rejection, _) = ended(call.await.unwrap()).await;
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(server.requests(), 2);
}

#[tokio::test(start_paused = true)]
async fn body_without_a_first_frame_is_ended() {
    const HEAD: &str = "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n";
    let server = Server::new(|_| (HEAD, Then::Stall));
    let response = client(&server).oneshot(get()).await.unwrap();
    let (rejection, message) = ended(response).await;
    assert_eq!(
        rejection.limit_and_elapsed().unwrap().0,
        Duration::from_secs(30)
    );
    assert_contains(
        &message,
        ["the body stalled at its start", "of 30s", "last 30"],
    );
}
