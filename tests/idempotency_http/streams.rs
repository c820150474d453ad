//! Tests of responses that are too large to be stored, or that do not end in time.

use std::assert_matches;
use std::time::Duration;

use http::Response;
use http_body_util::BodyExt as _;
use mainstay::http::{RecordResponse, Verdict};
use mainstay::idempotency::Disposition;
use test_support::{Body, Broken, SECOND, full};
use tokio::time::Instant;

use super::fixtures::{
    STREAMING, Step, TOO_LARGE, bytes, capture, data, drain, streamed, trailers, unread,
};

fn rule() -> RecordResponse {
    RecordResponse::default()
}

#[tokio::test(start_paused = true)]
async fn body_with_a_large_length_is_forwarded_unread() {
    let long = vec![7; 1024 * 1024 + 1];
    let (reply, kept) = capture(&rule(), Response::new(full(&long))).await;
    assert_eq!(kept, TOO_LARGE);
    assert_eq!(bytes(reply.into_body()).await, long);
    let (_, kept) = capture(&rule(), Response::new(unread(1024 * 1024))).await;
    assert_eq!(kept, TOO_LARGE, "the headers take some of the room");
}

#[tokio::test(start_paused = true)]
async fn body_that_grows_too_large_is_forwarded_whole() {
    let rule = rule().record_max(40);
    let started = Instant::now();
    let steps = [
        data("0123456789"),
        data("0123456789".repeat(4)),
        Step::Wait(60 * SECOND),
        data("end"),
        Step::Trailers,
    ];
    let (reply, kept) = capture(&rule, Response::new(streamed(steps))).await;
    assert_eq!(kept, TOO_LARGE);
    let mut body = reply.into_body();
    let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!(first, "0123456789".repeat(5));
    assert_eq!(
        started.elapsed(),
        Duration::ZERO,
        "the first byte was not held back"
    );
    let (rest, after, error) = drain(body).await;
    assert_eq!(
        (&*rest, after, error),
        (&b"end"[..], Some(trailers("0")), None)
    );
}

#[tokio::test(start_paused = true)]
async fn endless_body_is_forwarded_after_the_wait() {
    let started = Instant::now();
    let steps = [
        data("ab"),
        Step::Wait(10 * SECOND),
        data("cd"),
        Step::Trailers,
    ];
    let (reply, kept) = capture(&rule(), Response::new(streamed(steps))).await;
    assert_eq!((kept, started.elapsed()), (STREAMING, SECOND));
    let mut body = reply.into_body();
    let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!((&*first, started.elapsed()), (&b"ab"[..], SECOND));
    let (rest, after, error) = drain(body).await;
    assert_eq!(
        (&*rest, after, error),
        (&b"cd"[..], Some(trailers("0")), None)
    );
    assert_eq!(started.elapsed(), 10 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn trickling_body_counts_as_a_stream() {
    let started = Instant::now();
    let steps = (0..20).flat_map(|_| [data("x"), Step::Wait(SECOND / 4)]);
    let (reply, kept) = capture(&rule(), Response::new(streamed(steps))).await;
    assert_eq!((kept, started.elapsed()), (STREAMING, SECOND));
    assert_eq!(bytes(reply.into_body()).await, "x".repeat(20));
}

#[tokio::test(start_paused = true)]
async fn hanging_body_does_not_block_the_capture() {
    let (reply, kept) = capture(&rule(), Response::new(streamed([Step::Hang]))).await;
    assert_eq!(kept, STREAMING);
    drop(reply);
}

#[tokio::test(start_paused = true)]
async fn body_that_ends_in_time_is_stored() {
    for (wait, is_kept) in [
        (Duration::from_millis(999), true),
        (Duration::from_millis(1001), false),
    ] {
        let steps = [data("ab"), Step::Wait(wait), data("cd")];
        let (reply, kept) = capture(&rule(), Response::new(streamed(steps))).await;
        assert_eq!(matches!(kept, Disposition::Keep(_)), is_kept, "{wait:?}");
        assert_eq!(bytes(reply.into_body()).await, "abcd");
    }
}

#[tokio::test(start_paused = true)]
async fn body_wait_can_be_zero_or_unlimited() {
    let late = || Response::new(streamed([Step::Wait(SECOND * 100_000), data("x")]));
    let started = Instant::now();
    let (_, kept) = capture(&rule().stream_after(Duration::ZERO), late()).await;
    assert_eq!((kept, started.elapsed()), (STREAMING, Duration::ZERO));
    let (_, kept) = capture(
        &rule().stream_after(Duration::ZERO),
        Response::new(full("x")),
    )
    .await;
    assert_matches!(kept, Disposition::Keep(_), "it was there with its head");
    let (_, kept) = capture(&rule().stream_after(Duration::MAX), late()).await;
    assert_matches!(kept, Disposition::Keep(_));
}

#[tokio::test(start_paused = true)]
async fn event_streams_and_upgrades_are_forwarded_at_once() {
    let events = ["text/event-stream", "Text/Event-Stream ; charset=utf-8"];
    for kind in events {
        let response = Response::builder().header("content-type", kind);
        let started = Instant::now();
        let (_, kept) = capture(&rule(), response.body(streamed([Step::Panic])).unwrap()).await;
        assert_eq!(
            (kept, started.elapsed()),
            (STREAMING, Duration::ZERO),
            "{kind}"
        );
    }
    for status in [100, 101, 103] {
        let mut response = Response::builder()
            .status(status)
            .body(streamed([Step::Panic]))
            .unwrap();
        response.extensions_mut().insert(Verdict::Keep);
        let (_, kept) = capture(&rule(), response).await;
        assert_eq!(kept, STREAMING, "{status}");
    }
    for kind in ["text/event-streams", "text/plain; a=text/event-stream", ""] {
        let response = Response::builder().header("content-type", kind);
        let (_, kept) = capture(&rule(), response.body(full("x")).unwrap()).await;
        assert_matches!(kept, Disposition::Keep(_), "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn body_error_is_forwarded_in_place_and_outcome_is_unknown() {
    for steps in [vec![Step::Fail], vec![data("ab"), data("cd"), Step::Fail]] {
        let (reply, kept) = capture(&rule(), Response::new(streamed(steps.clone()))).await;
        assert_eq!(kept, Disposition::Unknown);
        let (bytes, after, error) = drain(reply.into_body()).await;
        assert_eq!((after, error), (None, Some(Broken)));
        assert_eq!(bytes.len(), (steps.len() - 1) * 2);
    }
    // After the record is abandoned, a body error does not affect the outcome.
    let steps = [data("ab"), Step::Wait(2 * SECOND), Step::Fail];
    let (reply, kept) = capture(&rule(), Response::new(streamed(steps))).await;
    assert_eq!(kept, STREAMING);
    let (bytes, _, error) = drain(reply.into_body()).await;
    assert_eq!((&*bytes, error), (&b"ab"[..], Some(Broken)));
}

#[tokio::test(start_paused = true)]
async fn endless_empty_frames_do_not_block_the_capture() {
    let frames = futures::stream::repeat_with(|| Ok(http_body::Frame::data(bytes::Bytes::new())));
    let body: Body = http_body_util::StreamBody::new(frames).boxed_unsync();
    // On a runtime that is never idle, a paused clock does not advance by itself.
    let clock = tokio::spawn(tokio::time::advance(2 * SECOND));
    let (_, kept) = capture(&rule(), Response::new(body)).await;
    assert_eq!(kept, STREAMING);
    clock.await.unwrap();
}
