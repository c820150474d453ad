//! Which limit ends a body, and when.

use std::assert_matches;
use std::task::Poll;
use std::time::Duration;

use futures::stream;
use http_body::Body as _;
use http_body_util::StreamBody;
use mainstay::http::{BodyLimits, BodyTimeoutConfig, TimedBody};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND, data};
use tokio::time::{Instant, advance};

use super::fixtures::{
    Broken, NEARLY, NEVER, assert_on_time, assert_over, config, limits, next, paced, poll, read,
    rejection, sent, silent,
};

#[tokio::test(start_paused = true)]
async fn first_limit_ends_a_body_that_stalls_after_the_headers() {
    let limits = limits(SECOND, 5 * SECOND, 9 * SECOND);
    let mut body = Box::pin(TimedBody::new(silent(), limits, "db"));
    let head = Instant::now();
    let (all, error) = read(&mut body).await;
    assert_eq!(all, "");
    let rejection = rejection(error);
    assert_eq!(rejection.kind(), Kind::Timeout);
    assert_eq!(rejection.executed(), Executed::Unknown);
    assert_eq!(rejection.layer(), "db");
    let reported = rejection.limit_and_elapsed();
    assert_eq!(reported, Some((SECOND, head.elapsed())));
    assert_on_time(head.elapsed(), SECOND);
    assert_over(&mut body);
}

#[tokio::test(start_paused = true)]
async fn total_limit_ends_a_body_that_stays_within_the_idle_limit() {
    let pace = || (0..10_000).map(|_| (NEARLY, data("x"))).collect();
    let limit = limits(SECOND, SECOND, 60 * SECOND);
    let mut body = Box::pin(TimedBody::new(paced(pace(), true), limit, "db"));
    let head = Instant::now();
    let (all, error) = read(&mut body).await;
    assert_eq!(all.len(), 60, "60 * 999 ms are within 60 s");
    let reported = rejection(error).limit_and_elapsed();
    assert_eq!(reported, Some((60 * SECOND, head.elapsed())));
    assert_on_time(head.elapsed(), 60 * SECOND);

    let limit = limits(SECOND, SECOND, NEVER);
    let mut body = Box::pin(TimedBody::new(paced(pace(), false), limit, "db"));
    let (all, error) = read(&mut body).await;
    assert_eq!((all.len(), error.is_none()), (10_000, true));
}

#[tokio::test(start_paused = true)]
async fn gap_longer_than_idle_ends_the_body() {
    for (gap, passes) in [
        (NEARLY, true),
        (SECOND, true), // the frame is ready in the poll in which the limit passes
        (SECOND + 2 * MS, false),
    ] {
        let frames = vec![(5 * SECOND, data("a")), (gap, data("b"))];
        let limits = limits(NEVER, SECOND, NEVER);
        let mut body = Box::pin(TimedBody::new(paced(frames, false), limits, "db"));
        let (all, error) = read(&mut body).await;
        if passes {
            assert_eq!((&*all, error.is_none()), ("ab", true), "{gap:?}");
        } else {
            assert_eq!(all, "a");
            let (limit, elapsed) = rejection(error).limit_and_elapsed().unwrap();
            assert_eq!(limit, SECOND);
            assert_on_time(elapsed, SECOND);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn paused_reader_does_not_use_up_the_idle_limit() {
    let (sender, inner) = sent();
    let mut body = Box::pin(TimedBody::new(inner, limits(SECOND, SECOND, NEVER), "db"));
    for turn in 0..3 {
        sender.unbounded_send(data("a")).unwrap();
        assert_eq!(next(&mut body).await.unwrap().unwrap(), "a", "{turn}");
        advance(60 * SECOND).await; // for example, because its own peer is slow
        sender.unbounded_send(data("b")).unwrap();
        assert_eq!(next(&mut body).await.unwrap().unwrap(), "b");
        advance(60 * SECOND).await;
        assert!(
            poll(&mut body).is_pending(),
            "the wait starts with this poll"
        );
        advance(NEARLY).await;
        assert!(poll(&mut body).is_pending(), "the same wait");
    }
    // A reader polled and then paused. The frame that arrived meanwhile is returned.
    advance(60 * SECOND).await;
    sender.unbounded_send(data("c")).unwrap();
    assert_eq!(next(&mut body).await.unwrap().unwrap(), "c");
    let since = Instant::now();
    assert_eq!(
        rejection(read(&mut body).await.1).limit_and_elapsed(),
        Some((SECOND, since.elapsed()))
    );
    assert_on_time(since.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn unpolled_body_is_never_ended() {
    for limit in [limits(SECOND, NEVER, NEVER), limits(NEVER, NEVER, SECOND)] {
        let (sender, inner) = sent();
        let mut body = Box::pin(TimedBody::new(inner, limit, "db"));
        advance(2 * SECOND).await;
        assert!(
            !body.is_end_stream() && !sender.is_closed(),
            "the body was not polled"
        );
        // An available frame is returned, however late.
        sender.unbounded_send(data("late")).unwrap();
        assert_eq!(next(&mut body).await.unwrap().unwrap(), "late");

        let (sender, inner) = sent();
        let mut body = Box::pin(TimedBody::new(inner, limit, "db"));
        advance(2 * SECOND).await;
        let Poll::Ready(Some(Err(error))) = poll(&mut body) else {
            panic!("the limit has passed and no frame is available");
        };
        let reported = rejection(Some(error)).limit_and_elapsed();
        assert_eq!(reported, Some((SECOND, 2 * SECOND)));
        assert!(sender.is_closed());
        assert_over(&mut body);
    }
}

#[tokio::test(start_paused = true)]
async fn deadline_takes_precedence_over_a_simultaneous_total() {
    let total = limits(NEVER, NEVER, SECOND);
    for (left, total, kind) in [
        (SECOND, total, Kind::DeadlineExceeded),
        (NEARLY, total, Kind::DeadlineExceeded),
        (SECOND + MS, total, Kind::Timeout),
        (NEVER, total, Kind::Timeout),
    ] {
        let limits = total.deadline(Deadline::within(left));
        let mut body = Box::pin(TimedBody::new(silent(), limits, "db"));
        let rejection = rejection(read(&mut body).await.1);
        assert_eq!(
            (rejection.kind(), rejection.executed()),
            (kind, Executed::Unknown)
        );
        let (limit, elapsed) = rejection.limit_and_elapsed().unwrap();
        assert_eq!(limit, left.min(SECOND), "{left:?}");
        assert_on_time(elapsed, limit);
    }
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_ends_a_pending_body_immediately() {
    let limits = BodyLimits::until(Deadline::within(Duration::ZERO));
    let items = vec![(Duration::ZERO, data("a")), (NEVER, data("b"))];
    let mut body = Box::pin(TimedBody::new(paced(items, true), limits, "db"));
    let polled = poll(&mut body);
    assert_matches!(polled, Poll::Ready(Some(Ok(text))) if text == "a");
    let Poll::Ready(Some(Err(error))) = poll(&mut body) else {
        panic!("the deadline has passed");
    };
    assert_eq!(rejection(Some(error)).kind(), Kind::DeadlineExceeded);
}

/// A fast sender or a slow reader: a frame is always available.
#[tokio::test(start_paused = true)]
async fn never_pending_body_is_ended_within_64_frames() {
    for kind in [Kind::Timeout, Kind::DeadlineExceeded] {
        let limits = match kind {
            Kind::Timeout => limits(NEVER, NEVER, SECOND),
            _ => BodyLimits::until(Deadline::within(SECOND)),
        };
        let endless = StreamBody::new(stream::repeat_with(|| data::<Broken>("x")));
        let mut body = Box::pin(TimedBody::new(endless, limits, "db"));
        for frame in 0..1000 {
            let polled = poll(&mut body);
            assert_matches!(polled, Poll::Ready(Some(Ok(_))), "{frame}");
        }
        advance(SECOND).await;
        let late = (0..=64).find_map(|frame| match poll(&mut body) {
            Poll::Ready(Some(Err(error))) => Some((frame, error)),
            _ => None,
        });
        let (frame, error) = late.expect("the body is ended within 64 frames");
        assert_eq!(frame, 1024 - 1000, "the clock is read once every 64 frames");
        assert_eq!(rejection(Some(error)).kind(), kind);
        assert_over(&mut body);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_does_not_end_a_never_pending_body() {
    let endless = StreamBody::new(stream::repeat_with(|| data::<Broken>("x")));
    let limits = limits(SECOND, SECOND, NEVER);
    let mut body = Box::pin(TimedBody::new(endless, limits, "db"));
    for frame in 0..200 {
        advance(60 * SECOND).await;
        let polled = poll(&mut body);
        assert_matches!(polled, Poll::Ready(Some(Ok(_))), "{frame}");
    }
}

#[tokio::test(start_paused = true)]
async fn maximum_duration_means_no_limit() {
    let day = 24 * 60 * 60 * SECOND;
    let frames = vec![(365 * day, data("a")), (365 * day, data("b"))];
    let never = limits(NEVER, NEVER, NEVER).deadline(Deadline::NEVER);
    let mut body = Box::pin(TimedBody::new(paced(frames, false), never, "db"));
    let (all, error) = read(&mut body).await;
    assert_eq!((&*all, error.is_none()), ("ab", true));
}

#[test]
fn only_limits_above_zero_are_accepted() {
    let good = [Duration::from_nanos(1), SECOND, NEVER];
    for (field, at) in [("first", 0), ("idle", 1), ("total", 2)] {
        let with = |limit| {
            let mut all = [SECOND; 3];
            all[at] = limit;
            BodyLimits::new(&config(all[0], all[1], all[2]))
        };
        let error = with(Duration::ZERO).unwrap_err();
        assert_eq!(error.field(), field);
        assert_eq!(
            error.to_string(),
            format!("{field} is 0ns, but must be above zero")
        );
        for limit in good {
            assert!(with(limit).is_ok(), "{field} {limit:?}");
        }
    }
    assert!(BodyLimits::new(&BodyTimeoutConfig::default()).is_ok());
}

#[tokio::test(start_paused = true)]
async fn shortest_limit_ends_only_a_pending_body() {
    let nano = Duration::from_nanos(1);
    let items = vec![(Duration::ZERO, data("a")), (MS, data("b"))];
    let limits = limits(nano, nano, NEVER);
    let mut body = Box::pin(TimedBody::new(paced(items, false), limits, "db"));
    // A frame that is due in the same millisecond takes precedence.
    assert_eq!(read(&mut body).await.0, "ab");
    let mut body = Box::pin(TimedBody::new(silent(), limits, "db"));
    assert_eq!(rejection(read(&mut body).await.1).kind(), Kind::Timeout);
}

/// tokio rounds its timers up to the next millisecond. The limit applies exactly nevertheless.
#[tokio::test(start_paused = true)]
async fn limit_passed_by_less_than_a_tick_applies_at_the_next_poll() {
    let micro = Duration::from_micros(1);
    for passed in [Duration::ZERO, micro] {
        let limits = limits(NEVER, NEVER, SECOND + micro);
        let mut body = Box::pin(TimedBody::new(silent(), limits, "db"));
        advance(SECOND + micro + passed).await;
        assert!(poll(&mut body).is_ready(), "{passed:?}");
    }
}
