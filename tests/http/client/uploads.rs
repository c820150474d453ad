//! A timeout that limits the pauses of an upload.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer, State};
use mainstay::http::UploadBody;
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Executed, Kind, Rejection, error};
use test_support::{Body, SECOND, data, frames, full};
use tokio::time::{Instant, sleep};
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use super::fixtures::{Server, Then, breaker, counts, paced, rejection, stalling};

/// The limit of an attempt, and the idle limit of an upload.
const LIMIT: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(2);

type Taken = UploadBody<Body>;
type Outcome = Result<Response<()>, BoxError>;

/// Uploads `body` to a transport that reads it with `take`. Returns the result, its duration, and
/// the counts of the circuit.
async fn upload<F>(body: Body, take: fn(Taken) -> F) -> (Outcome, Duration, (u64, u64))
where
    F: Future<Output = ()> + Send + 'static,
{
    let layer = BreakerLayer::http("files", breaker()).unwrap();
    let circuit: BreakerHandle = layer.handle();
    let limit = TimeoutConfig::default().limit(LIMIT);
    let timeout = TimeoutLayer::http("files", limit).unwrap();
    let service = ServiceBuilder::new()
        .layer(layer)
        .layer(timeout.while_uploading(IDLE).unwrap())
        .service(service_fn(move |request: Request<Taken>| async move {
            // A connection also has a task of its own.
            tokio::spawn(take(request.into_body())).await?;
            Ok::<_, BoxError>(Response::new(()))
        }));
    let began = Instant::now();
    let result = service.oneshot(Request::new(body)).await;
    (result, began.elapsed(), counts(&circuit))
}

async fn read(body: Taken) {
    assert!(body.collect().await.is_ok());
}

#[track_caller]
fn rejected(result: &Outcome) -> (Rejection, String) {
    let error = result.as_ref().unwrap_err();
    (rejection(error).clone(), error.to_string())
}

#[tokio::test(start_paused = true)]
async fn upload_that_makes_progress_is_not_ended() {
    let (result, took, counted) = upload(paced(100, SECOND), read).await;
    assert!(result.is_ok());
    assert!(took >= 100 * SECOND, "{took:?}");
    assert_eq!(counted, (1, 0));
}

#[tokio::test(start_paused = true)]
async fn upload_that_the_service_does_not_read_is_its_failure() {
    let take = |mut body: Taken| async move {
        for _ in 0..10 {
            sleep(SECOND).await;
            assert!(body.frame().await.unwrap().is_ok());
        }
        // Keeps the body without polling it.
        pending::<()>().await;
        drop(body);
    };
    let body = Full::new(Bytes::from(vec![7; 1024 * 1024]));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    let (result, took, counted) = upload(body, take).await;
    let (rejection, message) = rejected(&result);
    assert_eq!(rejection.kind(), Kind::Timeout);
    assert_eq!(rejection.limit_and_elapsed().unwrap().0, IDLE);
    let start = "files: the upload stalled, as the service took no more data (2";
    assert!(message.starts_with(start), "{message}");
    assert_eq!(took.as_secs(), 12);
    assert_eq!(counted, (1, 1));
}

#[tokio::test(start_paused = true)]
async fn stalled_sender_is_not_counted_against_the_service() {
    let (result, took, counted) = upload(stalling([data("piece")]), read).await;
    let (rejection, message) = rejected(&result);
    assert_eq!(rejection.kind(), Kind::BodyFailed);
    assert_eq!(rejection.executed(), Executed::Unknown);
    let start = "files: the upload stalled, as its sender gave no more data (2";
    assert!(message.starts_with(start), "{message}");
    assert_eq!(took.as_secs(), 2);
    assert_eq!(counted, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn limit_applies_before_the_first_and_after_the_last_chunk() {
    let never_polls = |body: Taken| async move {
        pending::<()>().await;
        drop(body);
    };
    let (result, took, counted) = upload(paced(9, SECOND), never_polls).await;
    let (rejection, message) = rejected(&result);
    assert_eq!(rejection.kind(), Kind::Timeout);
    assert!(
        message.starts_with("files: the call took too long (3"),
        "{message}"
    );
    assert_eq!((took.as_secs(), counted), (3, (1, 1)));

    let never_responds = |body: Taken| async move {
        read(body).await;
        pending::<()>().await;
    };
    let (result, took, counted) = upload(paced(9, SECOND), never_responds).await;
    assert_eq!(rejected(&result).0.limit_and_elapsed().unwrap().0, LIMIT);
    assert_eq!((took.as_secs(), counted), (12, (1, 1)));

    // A transport may drop a body early.
    let drops_early = |mut body: Taken| async move {
        assert!(body.frame().await.unwrap().is_ok());
        drop(body);
        pending::<()>().await;
    };
    let (result, took, _) = upload(paced(9, SECOND), drops_early).await;
    assert_eq!(rejected(&result).0.kind(), Kind::Timeout);
    assert_eq!(took.as_secs(), 4);
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_an_upload_that_makes_progress() {
    let call = upload(paced(100, SECOND), read);
    let (result, took, counted) = Deadline::within(9 * SECOND).scope(call).await;
    assert_eq!(rejected(&result).0.kind(), Kind::DeadlineExceeded);
    assert_eq!((took.as_secs(), counted), (9, (0, 0)));
}

/// The whole body is available at once, so there is no progress to track.
#[tokio::test(start_paused = true)]
async fn short_body_is_not_tracked_as_an_upload() {
    let late = |body: Taken| async move {
        sleep(2 * SECOND).await;
        read(body).await;
        pending::<()>().await;
    };
    let (_, took, _) = upload(full("short"), late).await;
    assert_eq!(took.as_secs(), 3);
    let (_, took, _) = upload(frames([data("long?")]), late).await;
    assert_eq!(took.as_secs(), 5, "a body of unknown length is tracked");
}

#[tokio::test(start_paused = true)]
async fn large_frame_is_split_without_copying() {
    let take = |mut body: Taken| async move {
        let mut pieces = Vec::new();
        while let Some(frame) = body.frame().await {
            pieces.push(frame.unwrap().into_data().unwrap());
        }
        let lengths: Vec<_> = pieces.iter().map(Bytes::len).collect();
        assert_eq!(lengths, [16 * 1024, 16 * 1024, 1]);
        let first = pieces[0].as_ptr_range().end;
        assert_eq!(first, pieces[1].as_ptr(), "one allocation");
    };
    let body = Full::new(Bytes::from(vec![7; 32 * 1024 + 1]));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    assert!(upload(body, take).await.0.is_ok());
}

#[test]
fn idle_time_of_zero_is_rejected() {
    let layer = || TimeoutLayer::http("files", TimeoutConfig::default()).unwrap();
    let error = layer().while_uploading(Duration::ZERO).unwrap_err();
    assert_eq!(error.to_string(), "idle is 0ns, but must be above zero");
    assert!(layer().while_uploading(Duration::MAX).is_ok());
}

/// Sends 20 uploads over HTTP. Each takes longer than the limit.
#[tokio::test(start_paused = true)]
async fn long_uploads_leave_the_circuit_closed() {
    const DONE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    let server = Server::new(|_| (DONE, Then::AfterUpload));
    let layer = BreakerLayer::http("files", BreakerConfig::default()).unwrap();
    let circuit = layer.handle();
    let limit = TimeoutConfig::default().limit(LIMIT);
    let timeout = TimeoutLayer::http("files", limit).unwrap();
    let client = ServiceBuilder::new()
        .layer(layer)
        .layer(timeout.while_uploading(IDLE).unwrap())
        .layer(error::layer())
        .service(server.client());
    for _ in 0..20 {
        let request = Request::put(Server::URI).body(paced(10, SECOND)).unwrap();
        let response = client.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 200);
    }
    assert_eq!(circuit.state(), State::Closed);
    assert_eq!(counts(&circuit).1, 0);
}
