//! A timeout and the deadline around it each end calls on time.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, maybe_done};
use futures::{FutureExt, poll};
use mainstay::deadline::DeadlineServerConfig;
use mainstay::test_util::{Failed, Stepper};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Error, Kind};
use test_support::{MS, Message, rejection};
use tokio::time::{Instant, sleep};
use tower::{Layer, Service, service_fn};

use crate::fixtures::{millis, server};

type Call<T = ()> = BoxFuture<'static, Result<T, Error<Failed>>>;

/// Returns a call that hangs behind a timeout.
fn hanging(limit: Duration) -> Call {
    let timeout = TimeoutLayer::new("handler", limit).unwrap();
    timeout.layer(service_fn(|()| pending())).call(()).boxed()
}

/// Returns a call that runs `handler` under a deadline of 100 ms.
fn served<T: Send + 'static>(handler: impl Fn() -> Call<T>) -> Call<T> {
    server(DeadlineServerConfig::default())
        .layer(service_fn(|_: Message| handler()))
        .call(millis(100))
        .boxed()
}

#[tokio::test(start_paused = true)]
async fn timeout_ends_the_call_at_the_earlier_instant() {
    for (limit, kind, ends) in [
        (Duration::from_nanos(1), Kind::Timeout, MS),
        (99 * MS, Kind::Timeout, 99 * MS),
        (100 * MS, Kind::DeadlineExceeded, 100 * MS),
        (101 * MS, Kind::DeadlineExceeded, 100 * MS),
        (Duration::MAX, Kind::DeadlineExceeded, 100 * MS),
    ] {
        let started = Instant::now();
        let late = rejection(Stepper::new(served(|| hanging(limit))).finish().await);
        assert_eq!((late.kind(), started.elapsed()), (kind, ends), "{limit:?}");
        assert_eq!(late.layer(), "handler");
    }
}

#[tokio::test(start_paused = true)]
async fn call_polled_after_both_limits_has_timed_out() {
    let mut call = served(|| hanging(40 * MS));
    assert!(poll!(&mut call).is_pending());
    sleep(500 * MS).await;
    let late = rejection(call.now_or_never().expect("the first poll ends it"));
    assert_eq!(late.kind(), Kind::Timeout);
    assert_eq!(late.limit_and_elapsed(), Some((40 * MS, 500 * MS)));
}

#[tokio::test(start_paused = true)]
async fn call_moved_to_another_task_ends_on_time() {
    let started = Instant::now();
    let mut call = served(|| hanging(40 * MS));
    assert!(poll!(&mut call).is_pending());
    let late = rejection(tokio::spawn(call).await.unwrap());
    assert_eq!((late.kind(), started.elapsed()), (Kind::Timeout, 40 * MS));
}

#[test]
fn call_moved_to_another_executor_times_out() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let started = Instant::now();
    let mut call = served(|| hanging(10 * MS));
    let early = runtime.block_on(async { (&mut call).now_or_never() });
    // On a busy machine, the first poll can be the last.
    let result = early.unwrap_or_else(|| futures::executor::block_on(call));
    assert!(rejection(result).limit_and_elapsed().is_some());
    assert!(started.elapsed() >= 10 * MS);
}

#[test]
fn inner_call_on_another_executor_sleeps_until_its_limit() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let begins = || {
        async {
            let mut inner = maybe_done(hanging(50 * MS));
            _ = poll!(&mut inner);
            Ok(inner)
        }
        .boxed()
    };
    let mut inner = runtime.block_on(async { served(begins).await }).unwrap();
    let mut polls = 0;
    futures::executor::block_on(poll_fn(|cx| {
        polls += 1;
        inner.poll_unpin(cx)
    }));
    assert!(polls < 10, "{polls} polls");
    assert!(pin!(inner).take_output().unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn inner_call_that_is_spawned_keeps_its_limit() {
    let started = Instant::now();
    let spawns = || {
        async {
            let mut inner = hanging(40 * MS);
            assert!(poll!(&mut inner).is_pending());
            Ok(tokio::spawn(inner))
        }
        .boxed()
    };
    let task = served(spawns).await.unwrap();
    let late = rejection(task.await.unwrap());
    assert_eq!((late.kind(), started.elapsed()), (Kind::Timeout, 40 * MS));
}

#[tokio::test(start_paused = true)]
async fn deadline_fires_after_an_inner_call_is_dropped() {
    for limit in [40 * MS, 500 * MS] {
        let started = Instant::now();
        let gives_up = || -> Call {
            Box::pin(async move {
                assert!(hanging(limit).now_or_never().is_none());
                assert!(poll!(pin!(hanging(limit))).is_pending());
                pending().await
            })
        };
        let late = rejection(Stepper::new(served(gives_up)).finish().await);
        assert_eq!(late.kind(), Kind::DeadlineExceeded);
        assert_eq!(started.elapsed(), 100 * MS, "{limit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_inner_call_ends_at_its_own_limit() {
    let handler = || {
        let started = Instant::now();
        let time_of = move |limit| hanging(limit).map(move |_| started.elapsed());
        async move {
            let (first, second, third) =
                tokio::join!(time_of(40 * MS), time_of(20 * MS), time_of(60 * MS));
            let last = time_of(10 * MS).await;
            Ok([first, second, third, last])
        }
        .boxed()
    };
    let ends = Stepper::new(served(handler)).finish().await.unwrap();
    assert_eq!(ends, [40 * MS, 20 * MS, 60 * MS, 70 * MS]);
}
