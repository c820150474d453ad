//! Results that pass through unchanged, and their cost.

use std::assert_matches;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::executor::block_on;
use futures::stream;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use mainstay::http::{BodyLimits, TimedBody};
use test_support::{SECOND, data, trailers};

use super::fixtures::{Broken, Item, NEVER, assert_over, limits, poll};

fn all() -> BodyLimits {
    limits(SECOND, SECOND, SECOND)
}

/// This test has no runtime, so it would panic if a timer were created.
#[test]
fn frames_trailers_and_size_hints_pass_through() {
    let full = || Full::new(Bytes::from_static(b"abc"));
    let mut body = Box::pin(TimedBody::new(full(), all(), "db"));
    assert_eq!(body.size_hint().exact(), full().size_hint().exact());
    assert!(!body.is_end_stream());
    assert_matches!(poll(&mut body), Poll::Ready(Some(Ok(text))) if text == "abc");
    assert_over(&mut body);

    let text = ["a", "", "bcd", "e"];
    let items: Vec<Item> = text
        .map(data)
        .into_iter()
        .chain([trailers(&[("digest", "one")])])
        .collect();
    let body = TimedBody::new(StreamBody::new(stream::iter(items)), all(), "db");
    assert_eq!(body.size_hint().exact(), None);
    let collected = block_on(body.collect()).unwrap();
    assert_eq!(collected.trailers().unwrap()["digest"], "one");
    assert_eq!(collected.to_bytes(), "abcde");
}

#[test]
fn bodies_of_any_length_pass_through_unchanged() {
    for length in [0, 1, 63, 64, 65, 1000, 100_000] {
        let bytes: Vec<u8> = (0..length).map(|at: u32| at.to_le_bytes()[0]).collect();
        for size in [1, 7, 4096] {
            let chunks: Vec<Item> = bytes
                .chunks(size)
                .map(|chunk| Ok(Frame::data(Bytes::copy_from_slice(chunk))))
                .collect();
            let body = TimedBody::new(StreamBody::new(stream::iter(chunks)), all(), "db");
            assert_eq!(block_on(body.collect()).unwrap().to_bytes(), bytes);
        }
    }
}

#[test]
fn ended_body_passes_through_unchanged() {
    let mut body = Box::pin(TimedBody::new(Empty::<Bytes>::new(), all(), "db"));
    assert_over(&mut body);
    let made = TimedBody::<Full<Bytes>>::from(Bytes::from_static(b"problem"));
    assert_eq!(made.size_hint().exact(), Some(7));
    assert_eq!(block_on(made.collect()).unwrap().to_bytes(), "problem");
}

#[test]
fn hyper_and_axum_accept_timed_bodies() {
    fn is_send<T: Send + 'static>(body: T) -> T {
        body
    }
    let body = TimedBody::new(Full::new(Bytes::new()), all(), "db");
    let _: axum::body::Body = axum::body::Body::new(is_send(body));
    let over_axum = TimedBody::new(axum::body::Body::empty(), all(), "db");
    let _: Pin<Box<TimedBody<axum::body::Body>>> = is_send(Box::pin(over_axum));
    let body = TimedBody::new(Full::new(Bytes::new()), all(), "db");
    let _ = body.boxed_unsync();
}

/// Frames that are available immediately, and a size hint that decreases.
struct Counted(u64);

impl Body for Counted {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = self.0.checked_sub(1);
        Poll::Ready(next.map(|left| {
            self.0 = left;
            Ok(Frame::data(Bytes::from_static(b"x")))
        }))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0)
    }
}

#[test]
fn size_hint_matches_the_inner_body_at_every_frame() {
    let mut body = Box::pin(TimedBody::new(Counted(200), all(), "db"));
    for left in (0..200).rev() {
        assert_matches!(poll(&mut body), Poll::Ready(Some(Ok(_))));
        assert_eq!(body.size_hint().exact(), Some(left));
        assert!(!body.is_end_stream());
    }
    assert_over(&mut body);
}

#[test]
fn only_a_body_with_a_limit_allocates_and_only_once() {
    let name = mainstay::Name::from("db");
    for (limits, allocations) in [(all(), 1), (limits(NEVER, NEVER, NEVER), 0)] {
        let make = || drop(TimedBody::new(Counted(1000), limits, name.clone()));
        assert_eq!(allocation_counter::measure(make).count_total, allocations);
    }
}

#[test]
fn ready_frames_do_not_allocate() {
    let mut cx = Context::from_waker(Waker::noop());
    let name = mainstay::Name::from("db");
    for limits in [all(), limits(NEVER, NEVER, NEVER)] {
        let mut frames = 0;
        let mut body = pin!(TimedBody::new(Counted(1000), limits, name.clone()));
        let measured = allocation_counter::measure(|| {
            while let Poll::Ready(Some(frame)) = body.as_mut().poll_frame(&mut cx) {
                frames += frame.unwrap().data_ref().map_or(0, Bytes::len);
            }
        });
        assert_eq!(frames, 1000);
        assert_eq!(measured.count_total, 0);
    }
}

/// The body has its timer from the start. tokio has already allocated its timer wheel.
#[tokio::test(start_paused = true)]
async fn waiting_does_not_allocate() {
    let mut cx = Context::from_waker(Waker::noop());
    let silent = || StreamBody::new(stream::pending::<Result<Frame<Bytes>, Broken>>());
    let name = mainstay::Name::from("db");
    let mut body = pin!(TimedBody::new(silent(), all(), name));
    let measured = allocation_counter::measure(|| {
        assert!(body.as_mut().poll_frame(&mut cx).is_pending());
        assert!(body.as_mut().poll_frame(&mut cx).is_pending());
    });
    assert_eq!(measured.count_total, 0);
}
