//! Response bodies that the deadline ends.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::{Response, StatusCode};
use http_body_util::{Empty, StreamBody};
use mainstay::deadline::Cover;
use mainstay::http::CoverBody;
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND, data};
use tokio::time::Instant;

use super::fixtures::{
    Broken, NEARLY, assert_on_time, assert_over, next, paced, read, rejection, silent,
};

#[tokio::test(start_paused = true)]
async fn deadline_ends_a_streaming_body() {
    let frames = (0..100).map(|_| (100 * MS, data("x"))).collect();
    let mut response = Response::new(paced(frames, false));
    *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    let started = Instant::now();
    let deadline = Deadline::within(SECOND + 50 * MS);
    let response = CoverBody::new("api").cover(response, deadline);
    assert_eq!(response.status(), StatusCode::PARTIAL_CONTENT);
    let mut body = Box::pin(response.into_body());
    let (all, error) = read(&mut body).await;
    assert_eq!(all.len(), 10);
    assert_on_time(started.elapsed(), SECOND + 50 * MS);
    let rejection = rejection(error);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::Unknown);
    assert_eq!(rejection.layer(), "api");
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn bodies_within_their_deadline_pass_through() {
    let cover = CoverBody::new("api");
    let day = 24 * 60 * 60 * SECOND;
    for (wait, deadline) in [(NEARLY, Deadline::within(SECOND)), (day, Deadline::NEVER)] {
        let inner = Response::new(paced(vec![(wait, data("a"))], false));
        let response = cover.cover(inner, deadline);
        let mut body = Box::pin(response.into_body());
        assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
        assert!(next(&mut body).await.is_none());
    }
    let empty = Response::new(Empty::<Bytes>::new());
    let passed = Deadline::at(Instant::now());
    let response = cover.cover(empty, passed);
    assert_over(&mut Box::pin(response.into_body()));
}

/// A stream that makes calls of its own can pass the remaining time on.
#[tokio::test(start_paused = true)]
async fn task_has_the_deadline_only_while_the_body_is_polled() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let diary = Arc::clone(&seen);
    let frames = stream::unfold((), move |()| {
        let diary = Arc::clone(&diary);
        async move {
            diary.lock().unwrap().push(Deadline::current());
            tokio::time::sleep(MS).await;
            diary.lock().unwrap().push(Deadline::current());
            Some((data::<Broken>("x"), ()))
        }
    });
    let deadline = Deadline::within(SECOND);
    let response = Response::new(StreamBody::new(frames));
    let response = CoverBody::new("api").cover(response, deadline);
    let mut body = Box::pin(response.into_body());
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "x");
    assert_eq!(Deadline::current(), None);
    let sooner = Deadline::within(SECOND / 2);
    sooner.scope(next(&mut body)).await.unwrap().unwrap();
    let (own, around) = (Some(deadline), Some(sooner));
    assert_eq!(*seen.lock().unwrap(), [own, own, around, around]);
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_ends_a_pending_body() {
    let passed = Deadline::at(Instant::now());
    let cover = CoverBody::new("api");
    let response = cover.cover(Response::new(silent()), passed);
    let mut body = Box::pin(response.into_body());
    let rejection = rejection(read(&mut body).await.1);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(
        rejection.limit_and_elapsed(),
        Some((Duration::ZERO, Duration::ZERO))
    );
}
