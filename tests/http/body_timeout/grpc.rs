//! gRPC streams that the deadline ends with a status.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::{HeaderMap, Response};
use http_body::Body;
use http_body_util::{BodyExt, Empty, Full};
use mainstay::Deadline;
use mainstay::deadline::Cover;
use mainstay::grpc::{CoverStream, CoveredStream};
use test_support::{MS, SECOND, data, trailers};
use tokio::time::{Instant, advance};

use super::fixtures::{Broken, Item, assert_on_time, next, paced, read, seen, silent};

fn cover<B: Body>(body: B, left: Duration) -> Pin<Box<CoveredStream<B>>> {
    let deadline = Deadline::within(left);
    let response = CoverStream::new("api").cover(Response::new(body), deadline);
    Box::pin(response.into_body())
}

/// Asserts that the body has ended and stays ended.
#[track_caller]
fn assert_over<B: Body<Data = Bytes>>(body: &mut Pin<Box<CoveredStream<B>>>) {
    let mut cx = Context::from_waker(Waker::noop());
    for _ in 0..3 {
        assert!(matches!(
            body.as_mut().poll_frame(&mut cx),
            Poll::Ready(None)
        ));
        assert!(body.is_end_stream());
        assert_eq!(body.size_hint().exact(), Some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_sends_deadline_exceeded_trailers() {
    let started = Instant::now();
    let (inner, alive) = seen(paced(vec![(MS, data("a"))], true));
    let mut body = cover(inner, SECOND);
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    assert!(!body.is_end_stream());
    let frame = body.frame().await.unwrap().unwrap();
    assert_on_time(started.elapsed(), SECOND);
    assert_eq!(alive.strong_count(), 0, "the handler's stream is dropped");
    let status: HeaderMap = frame.into_trailers().unwrap();
    assert_eq!(status.len(), 2);
    assert_eq!(status["grpc-status"], "4");
    let message = status["grpc-message"].to_str().unwrap();
    assert!(
        message
            .bytes()
            .all(|byte| (b' '..=b'~').contains(&byte) && byte != b'%')
    );
    assert!(
        !message.contains("api"),
        "the message must not contain the name of a layer"
    );
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn completed_stream_keeps_its_own_status() {
    for items in [vec![(MS, trailers(&[("digest", "one")]))], vec![]] {
        let whole = !items.is_empty();
        let mut body = cover(paced(items, false), SECOND);
        if whole {
            assert_eq!(
                next(&mut body).await.unwrap().unwrap(),
                r#"{"digest": "one"}"#
            );
        }
        assert!(next(&mut body).await.is_none());
        advance(60 * SECOND).await;
        assert_over(&mut body);
    }
    let mut body = cover(
        paced(vec![(MS, trailers(&[("digest", "one")]))], true),
        SECOND,
    );
    assert!(next(&mut body).await.is_some());
    advance(60 * SECOND).await;
    assert!(
        super::fixtures::poll(&mut body).is_pending(),
        "no second status follows"
    );

    let mut body = cover(Full::new(Bytes::from_static(b"a")), Duration::ZERO);
    assert_eq!(body.size_hint().exact(), Some(1));
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    assert_over(&mut body);
    assert_over(&mut cover(Empty::new(), Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn stream_errors_pass_through() {
    let broken: Vec<(Duration, Item)> = vec![(MS, Err(Broken(3)))];
    let mut body = cover(paced(broken, false), SECOND);
    let (all, error) = read(&mut body).await;
    assert_eq!((&*all, error), ("", Some(Broken(3))));
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_ends_a_pending_stream_immediately() {
    let items = vec![(Duration::ZERO, data("a"))];
    let mut body = cover(paced(items, true), Duration::ZERO);
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    let frame = body.frame().await.unwrap().unwrap();
    assert_eq!(frame.into_trailers().unwrap()["grpc-status"], "4");
    let collected = cover(silent(), Duration::ZERO).collect().await.unwrap();
    assert_eq!(collected.trailers().unwrap()["grpc-status"], "4");
}

#[test]
fn rejection_response_has_an_empty_body() {
    let made = CoveredStream::<Full<Bytes>>::default();
    assert!(made.is_end_stream());
    let collected = made
        .collect()
        .now_or_never()
        .expect("an empty body is ready immediately");
    assert!(collected.unwrap().to_bytes().is_empty());
}
