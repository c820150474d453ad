//! A breaker that records the outcome of a call when the response body ends.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response, StatusCode};
use http_body::SizeHint;
use http_body_util::{BodyExt, StreamBody};
use mainstay::breaker::{BreakerHandle, BreakerLayer, State};
use mainstay::http::{AtBodyEnd, BodyTimeoutConfig, BodyTimeoutLayer, SettledBody};
use mainstay::{Deadline, error};
use test_support::{Body, Broken, Item, SECOND, data, frames, full, trailers};
use tower::{BoxError, ServiceBuilder, ServiceExt, service_fn};

use super::fixtures::{Server, Then, breaker, counts, get, respond, stalling};

/// Makes one call through a breaker. Returns the response body and the circuit.
async fn ask(
    make: impl Fn() -> Body + Clone + Send + 'static,
) -> (SettledBody<Body>, BreakerHandle) {
    let layer = BreakerLayer::http("files", breaker()).unwrap();
    let circuit = layer.handle();
    let service = ServiceBuilder::new()
        .layer(layer.settle(AtBodyEnd))
        .service(service_fn(move |_: Request<()>| respond(make.clone())));
    let response = service.oneshot(Request::new(())).await.unwrap();
    (response.into_body(), circuit)
}

#[tokio::test(start_paused = true)]
async fn complete_body_counts_as_success() {
    let (body, circuit) =
        ask(|| frames([data("a"), data("b"), trailers(&[("digest", "one")])])).await;
    assert!(!body.is_settled());
    assert_eq!(counts(&circuit), (0, 0));
    let read = body.collect().await.unwrap();
    assert_eq!(read.trailers().unwrap()["digest"], "one");
    assert_eq!(read.to_bytes(), "ab");
    assert_eq!(counts(&circuit), (1, 0));
}

/// The reader need not poll again after the last frame.
#[tokio::test(start_paused = true)]
async fn last_frame_of_a_sized_body_records_the_result() {
    let (mut body, circuit) = ask(|| full("abc")).await;
    assert!(body.frame().await.unwrap().is_ok());
    assert!(body.is_settled());
    assert_eq!(counts(&circuit), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn response_without_a_body_is_recorded_at_its_headers() {
    let (body, circuit) = ask(Body::default).await;
    assert!(body.is_settled());
    assert_eq!(counts(&circuit), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn interrupted_body_counts_as_failure() {
    let (body, circuit) = ask(|| frames([data("a"), Err(Broken)])).await;
    assert_eq!(
        body.collect().await.unwrap_err(),
        Broken,
        "the error is forwarded"
    );
    assert_eq!(counts(&circuit), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn body_dropped_midway_counts_as_cancelled() {
    let (mut body, circuit) = ask(|| frames([data("a"), data("b")])).await;
    assert!(body.frame().await.unwrap().is_ok());
    drop(body);
    assert_eq!(counts(&circuit), (0, 0));

    let (mut body, circuit) = ask(|| stalling([])).await;
    assert!(body.frame().now_or_never().is_none());
    drop(body);
    assert_eq!(counts(&circuit), (0, 0), "the caller had polled the body");
}

/// A body with this many frames of one byte. Like reqwest's body with the feature `gzip`, it
/// reports its size, but not its end.
struct Countdown(u64);

impl http_body::Body for Countdown {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Item>> {
        Poll::Ready(self.0.checked_sub(1).map(|left| {
            self.0 = left;
            data("a")
        }))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0)
    }
}

/// hyper's server drops a body after its declared length.
#[tokio::test(start_paused = true)]
async fn body_dropped_after_all_its_data_counts_as_success() {
    for (frames_read, successes) in [(1, 0), (2, 0), (3, 1)] {
        let (mut body, circuit) = ask(|| Countdown(3).boxed_unsync()).await;
        for _ in 0..frames_read {
            assert!(body.frame().await.unwrap().is_ok());
        }
        drop(body);
        assert_eq!(counts(&circuit), (successes, 0), "{frames_read} frames");
    }
}

/// Otherwise, a caller that reads only the status would contribute failures but no successes.
#[tokio::test(start_paused = true)]
async fn unread_body_counts_as_success_when_dropped() {
    let (body, circuit) = ask(|| full("abc")).await;
    drop(body);
    assert_eq!(counts(&circuit), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn panic_in_the_body_counts_as_failure() {
    let panics = || {
        let items = futures::stream::poll_fn(|_| -> Poll<Option<Item>> {
            panic!("this body always panics");
        });
        StreamBody::new(items).boxed_unsync()
    };
    let (mut body, circuit) = ask(panics).await;
    assert!(catch_unwind(AssertUnwindSafe(|| body.frame().now_or_never())).is_err());
    drop(body);
    assert_eq!(counts(&circuit), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn failed_status_is_recorded_at_the_headers() {
    let layer = BreakerLayer::http("files", breaker()).unwrap();
    let circuit = layer.handle();
    let fails = service_fn(|_: Request<()>| async {
        let response = Response::builder().status(StatusCode::INTERNAL_SERVER_ERROR);
        Ok::<_, BoxError>(response.body(full("why")).unwrap())
    });
    let service = ServiceBuilder::new()
        .layer(layer.settle(AtBodyEnd))
        .service(fails);
    let response = service.oneshot(Request::new(())).await.unwrap();
    assert!(response.body().is_settled());
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "why"
    );
    assert_eq!(counts(&circuit), (1, 1), "counted once");
}

/// Returns the counted calls and failures after a body stalls below the breaker.
async fn after_a_stall(deadline: Deadline) -> (u64, u64) {
    let layer = BreakerLayer::http("files", breaker()).unwrap();
    let circuit = layer.handle();
    let idle = BodyTimeoutConfig::default().idle(2 * SECOND);
    let service = ServiceBuilder::new()
        .layer(layer.settle(AtBodyEnd))
        .layer(BodyTimeoutLayer::new("files", idle).unwrap())
        .service(service_fn(|_: Request<()>| {
            respond(|| stalling([data("a")]))
        }));
    let response = deadline.scope(service.oneshot(Request::new(()))).await;
    assert!(response.unwrap().into_body().collect().await.is_err());
    counts(&circuit)
}

#[tokio::test(start_paused = true)]
async fn stall_is_a_failure_but_the_callers_deadline_is_not() {
    assert_eq!(after_a_stall(Deadline::NEVER).await, (1, 1));
    assert_eq!(after_a_stall(Deadline::within(SECOND)).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn interrupted_downloads_open_the_circuit() {
    const CUT: &str = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel";
    let server = Server::new(|_| (CUT, Then::Close));
    let layer = BreakerLayer::http("files", breaker()).unwrap();
    let circuit = layer.handle();
    let client = ServiceBuilder::new()
        .layer(layer.settle(AtBodyEnd))
        .layer(error::layer())
        .service(server.client());
    for _ in 0..4 {
        assert_eq!(circuit.state(), State::Closed);
        let response = client.clone().oneshot(get()).await.unwrap();
        assert!(response.into_body().collect().await.is_err());
    }
    assert_eq!(circuit.state(), State::Open);
}
