//! How a body ends, and what remains of it.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, stream};
use http_body::Body;
use http_body_util::{BodyExt, StreamBody};
use mainstay::http::TimedBody;
use mainstay::test_util::{CountingWaker, drop_at_every_poll};
use mainstay::{Kind, StackError};
use test_support::{MS, SECOND, data, trailers};
use tokio::time::advance;

use super::fixtures::{
    Broken, Item, NEVER, assert_over, limits, next, paced, poll, read, rejection, seen, sent,
    silent,
};

#[tokio::test(start_paused = true)]
async fn inner_body_is_dropped_before_the_error_is_returned() {
    let (inner, alive) = seen(silent());
    let limits = limits(SECOND, SECOND, SECOND);
    let mut body = Box::pin(TimedBody::new(inner, limits, "db"));
    assert!(poll(&mut body).is_pending());
    assert_eq!(alive.strong_count(), 1);
    assert!(!body.is_end_stream());
    let error = next(&mut body).await.unwrap().unwrap_err();
    assert_eq!(alive.strong_count(), 0);
    assert_eq!(rejection(Some(error)).kind(), Kind::Timeout);
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn inner_errors_pass_through_and_end_the_limits() {
    let items = vec![
        (MS, data("a")),
        (MS, Err(Broken(1))),
        (Duration::ZERO, Err(Broken(2))),
        (60 * SECOND, Err(Broken(3))), // the limits no longer apply
    ];
    let (inner, alive) = seen(paced(items, false));
    let limits = limits(SECOND, SECOND, SECOND);
    let mut body = Box::pin(TimedBody::new(inner, limits, "db"));
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    for number in 1..=3 {
        let error = next(&mut body).await.unwrap().unwrap_err();
        assert!(error.rejection().is_none());
        assert_eq!(*error.downcast::<Broken>().unwrap(), Broken(number));
    }
    assert!(next(&mut body).await.is_none());
    assert_eq!(alive.strong_count(), 0);
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn no_limit_applies_after_trailers() {
    let items = vec![(MS, data("a")), (MS, trailers(&[("digest", "one")]))];
    let limits = limits(SECOND, SECOND, SECOND);
    let inner = paced(items, true);
    let mut body = Box::pin(TimedBody::new(inner, limits, "db"));
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    let last = next(&mut body).await.unwrap().unwrap();
    assert_eq!(last, r#"{"digest": "one"}"#);
    advance(60 * SECOND).await;
    // The inner body stays pending after its trailers. The limits no longer apply.
    assert!(poll(&mut body).is_pending());
}

/// Panics after this number of polls.
struct Panics {
    polls: u32,
    _alive: Arc<()>,
}

impl Body for Panics {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Item>> {
        assert!(self.polls > 0, "no polls left");
        self.polls -= 1;
        Poll::Pending
    }
}

#[tokio::test(start_paused = true)]
async fn panic_unwinds_and_leaks_nothing() {
    for polls in [0, 1, 2] {
        let alive = Arc::new(());
        let inner = Panics {
            polls,
            _alive: Arc::clone(&alive),
        };
        let limits = limits(SECOND, SECOND, SECOND);
        let mut body = Box::pin(TimedBody::new(inner, limits, "db"));
        for _ in 0..polls {
            assert!(poll(&mut body).is_pending());
        }
        let panic = catch_unwind(AssertUnwindSafe(|| poll(&mut body).is_pending()));
        let message = panic.unwrap_err();
        assert_eq!(message.downcast_ref(), Some(&"no polls left"));
        drop(body);
        assert_eq!(Arc::strong_count(&alive), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn body_dropped_at_any_poll_leaks_nothing() {
    let frames = || vec![(SECOND / 2, data("a")), (SECOND / 2, data("b"))];
    for hangs in [false, true] {
        let (_, none) = seen(silent());
        let watch = std::cell::RefCell::new(none);
        let reading = || {
            let (inner, alive) = seen(paced(frames(), hangs));
            *watch.borrow_mut() = alive;
            let limits = limits(SECOND, SECOND, NEVER);
            TimedBody::new(inner, limits, "db").collect()
        };
        let polls = drop_at_every_poll(reading, |cut| {
            assert_eq!(watch.borrow().strong_count(), 0, "{cut:?}");
        });
        assert!(polls.await >= 3);
    }
}

#[tokio::test(start_paused = true)]
async fn frames_and_limits_wake_only_the_latest_waker() {
    for cut in [false, true] {
        let (sender, inner) = sent();
        let limits = limits(SECOND, SECOND, NEVER);
        let mut body = Box::pin(TimedBody::new(inner, limits, "db"));
        let (first, last) = (CountingWaker::new(), CountingWaker::new());
        let mut frame = Box::pin(poll_fn(|cx| body.as_mut().poll_frame(cx)));
        assert!(first.poll_once(frame.as_mut()).is_pending());
        assert!(last.poll_once(frame.as_mut()).is_pending());
        assert_eq!(
            (first.wakes(), last.wakes()),
            (0, 0),
            "woken without a reason"
        );
        if !cut {
            sender.unbounded_send(data("a")).unwrap();
        }
        let woken = tokio::time::timeout(2 * SECOND, last.woken(0)).await;
        assert!(woken.is_ok(), "{cut}");
        let Poll::Ready(Some(item)) = last.poll_once(frame.as_mut()) else {
            panic!("the body is ready after a wake-up");
        };
        assert_eq!(item.is_err(), cut);
        drop(frame);
        drop(body);
        drop(sender); // the channel keeps the last waker
        assert!(!first.is_kept() && !last.is_kept());
    }
}

/// tokio gives each poll of a task a budget. When it is used up, all tokio resources are pending,
/// including timers.
#[tokio::test(start_paused = true)]
async fn exhausted_task_budget_does_not_delay_the_limit() {
    let polls = Arc::new(Mutex::new(0));
    let burning = stream::poll_fn(move |cx| {
        *polls.lock().unwrap() += 1;
        assert!(*polls.lock().unwrap() < 1_000, "the limit never applied");
        loop {
            let consumed = std::pin::pin!(tokio::task::consume_budget()).poll(cx);
            if consumed.is_pending() {
                return Poll::<Option<Item>>::Pending; // `consume_budget` has woken the task
            }
        }
    });
    let limits = limits(SECOND, SECOND, NEVER);
    let body = TimedBody::new(StreamBody::new(burning), limits, "db");
    let reading = tokio::spawn(body.collect());
    tokio::task::yield_now().await;
    advance(2 * SECOND).await;
    let error = reading.await.unwrap().unwrap_err();
    assert_eq!(error.rejection().unwrap().kind(), Kind::Timeout);
}

#[test]
fn first_wait_creates_the_timer() {
    let (inner, alive) = seen(silent());
    let limits = limits(SECOND, SECOND, NEVER);
    let body = TimedBody::new(inner, limits, "db");
    let panic = catch_unwind(AssertUnwindSafe(|| body.collect().now_or_never()));
    assert!(panic.is_err(), "a timer needs a runtime");
    assert_eq!(alive.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn available_frames_are_returned_after_the_limit() {
    let (sender, inner) = sent();
    let mut body = Box::pin(TimedBody::new(inner, limits(NEVER, NEVER, SECOND), "db"));
    assert!(poll(&mut body).is_pending());
    advance(60 * SECOND).await;
    sender.unbounded_send(data("a")).unwrap();
    sender.unbounded_send(data("b")).unwrap();
    for text in ["a", "b"] {
        assert_eq!(next(&mut body).await.unwrap().unwrap(), text);
    }
    let Poll::Ready(Some(Err(_))) = poll(&mut body) else {
        panic!("the limit applies when no frame is available");
    };
    let (sender, inner) = sent();
    let mut body = Box::pin(TimedBody::new(inner, limits(NEVER, NEVER, SECOND), "db"));
    assert!(poll(&mut body).is_pending());
    advance(60 * SECOND).await;
    drop(sender);
    assert!(
        next(&mut body).await.is_none(),
        "an available end is returned after the limit"
    );
}

#[tokio::test(start_paused = true)]
async fn all_data_before_the_timeout_is_returned() {
    let sent: Vec<_> = ["ab", "", "cde"].map(|text| (MS, data(text))).into();
    let limits = limits(SECOND, SECOND, NEVER);
    let mut body = Box::pin(TimedBody::new(paced(sent, true), limits, "db"));
    let (all, error) = read(&mut body).await;
    assert_eq!(all, "abcde");
    assert_eq!(rejection(error).kind(), Kind::Timeout);
}

#[tokio::test(start_paused = true)]
async fn available_frame_is_returned_after_many_waits() {
    let (sender, inner) = sent();
    let mut body = Box::pin(TimedBody::new(inner, limits(NEVER, NEVER, SECOND), "db"));
    for _ in 0..64 {
        assert!(poll(&mut body).is_pending());
        sender.unbounded_send(data("a")).unwrap();
        assert_eq!(next(&mut body).await.unwrap().unwrap(), "a");
    }
    advance(60 * SECOND).await;
    sender.unbounded_send(data("late")).unwrap();
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "late");
}
