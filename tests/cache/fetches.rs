//! Calls share a fetch, and the fetch belongs to none of them.

use std::assert_matches;
use std::error::Error as _;
use std::task::Poll;

use futures::future::join_all;
use mainstay::cache::CacheLayer;
use mainstay::fallback::{self, FallbackLayer};
use mainstay::{Deadline, Degraded, Kind, Outcome, Priority};
use test_support::{MS, SECOND, rejection};
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{Act, Bench, HOUR, MINUTE, Origin, config, layer};

#[tokio::test(start_paused = true)]
async fn ten_thousand_misses_make_one_fetch_and_wake_at_once() {
    let (bench, start) = (Bench::new(config()), Instant::now());
    let timed = |call| tokio::spawn(async move { (call.await, start.elapsed()) });
    let calls: Vec<_> = (0..10_000).map(|_| bench.get(7)).map(timed).collect();
    for call in calls {
        let (result, elapsed) = call.await.unwrap();
        assert_eq!((result.unwrap(), elapsed), (1, 10 * MS));
    }
    assert_eq!(bench.fetches(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn misses_on_four_threads_make_one_fetch_for_each_key() {
    let bench = Bench::new(config().ttl(HOUR).abandon_after(HOUR));
    bench.origin.state().delay = MS;
    let calls: Vec<_> = (0..10_000)
        .map(|n| tokio::spawn(bench.get(n / 100)))
        .collect();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(bench.fetches(), 100);
}

#[tokio::test(start_paused = true)]
async fn coalescing_shares_calls_and_stores_nothing() {
    let bench = Bench::of(CacheLayer::coalesce("prices", |key: &u32| *key));
    let results = join_all([bench.get(0), bench.get(0), bench.get(1)]).await;
    let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    assert_eq!(results, [1, 1, 2]);
    assert_eq!(bench.get(0).await.unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn cancelled_leader_or_waiter_harms_no_other_call() {
    for cancelled in 0..2 {
        let bench = Bench::new(config());
        let mut calls = vec![bench.start(0).await, bench.start(0).await];
        calls.remove(cancelled).abort();
        sleep(MS).await;
        calls.push(bench.start(0).await);
        for call in calls {
            assert_eq!(call.await.unwrap().unwrap(), 1);
        }
        assert_eq!(bench.fetches(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn fetch_ends_with_its_last_waiter_unless_it_refreshes() {
    let bench = Bench::stale(config(), Act::Works).await;
    bench.start(1).await.abort();
    sleep(MS).await;
    assert_eq!(bench.running(), 0);
    bench.start(0).await.abort();
    sleep(SECOND).await;
    assert_eq!((bench.get(0).await.unwrap(), bench.fetches()), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn call_that_comes_as_the_last_waiter_leaves_gets_a_result() {
    let bench = Bench::new(config());
    let mut first = Box::pin(bench.get(0));
    assert!(futures::poll!(&mut first).is_pending());
    sleep(MS).await;
    drop(first);
    assert_eq!(bench.get(0).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_only_the_wait_of_its_own_call() {
    let (bench, start) = (Bench::new(config()), Instant::now());
    let hurried = async {
        let result = Deadline::within(2 * MS).scope(bench.get(0)).await;
        (rejection(result).kind(), start.elapsed())
    };
    let (hurried, patient) = futures::join!(hurried, bench.get(0));
    assert_eq!(hurried, (Kind::DeadlineExceeded, 2 * MS));
    assert_eq!(patient.unwrap(), 1);
    assert_eq!(bench.origin.state().context.0, None);

    let late = Deadline::at(start).scope(bench.get(1)).await;
    assert_eq!(rejection(late).kind(), Kind::DeadlineExceeded);
    assert_eq!(bench.fetches(), 1);
}

#[tokio::test(start_paused = true)]
async fn failure_reaches_all_waiters_and_is_not_stored() {
    let bench = Bench::new(config());
    bench.act(Act::Fails);
    let (leader, waiter) = futures::join!(bench.get(0), bench.get(0));
    assert_eq!(leader.unwrap_err().to_string(), "connection reset");
    let shared = rejection(waiter);
    assert_eq!(shared.kind(), Kind::SharedCallFailed);
    assert_eq!(shared.source().unwrap().to_string(), "connection reset");

    for (act, kind) in [
        (Act::Rejects, Kind::CircuitOpen),
        (Act::Panics, Kind::SharedCallFailed),
    ] {
        bench.act(act);
        for result in join_all([bench.get(0), bench.get(0)]).await {
            assert_eq!(rejection(result).kind(), kind);
        }
    }
    bench.act(Act::Works);
    assert_eq!(bench.get(0).await.unwrap(), 4);
}

#[tokio::test(start_paused = true)]
async fn error_that_is_not_a_failure_is_neither_hidden_nor_copied() {
    let origin = Origin::new();
    let cache = layer(config().stale_if_error(HOUR));
    let cache = cache.classify(|_: Result<&u32, &BoxError>| Outcome::Success);
    let client = cache.layer(origin.service());
    client.clone().oneshot(0).await.unwrap();
    sleep(MINUTE).await;
    origin.state().act = Act::Fails;
    for result in join_all([client.clone().oneshot(0), client.oneshot(0)]).await {
        assert_eq!(result.unwrap_err().to_string(), "connection reset");
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_does_not_fail_for_the_low_priority_of_a_leader() {
    let bench = Bench::new(config());
    bench.act(Act::Rejects);
    let batch = tokio::spawn(Priority::Background.scope(bench.get(0)));
    sleep(MS).await;
    assert_eq!(bench.origin.state().context.1, Some(Priority::Background));
    bench.act(Act::Works);
    assert_eq!(bench.get(0).await.unwrap(), 2);
    assert!(batch.await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn running_fetch_cannot_undo_an_invalidation() {
    for is_clear in [false, true] {
        let bench = Bench::new(config());
        bench.origin.state().delay = SECOND;
        let before = bench.start(0).await;
        if is_clear {
            bench.cache.handle().clear();
        } else {
            bench.cache.invalidate(&0);
        }
        bench.origin.state().delay = MS;
        assert_eq!(bench.get(0).await.unwrap(), 2);
        assert_eq!(before.await.unwrap().unwrap(), 1);
        assert_eq!(bench.get(0).await.unwrap(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn invalidated_result_is_not_served_during_a_running_fetch() {
    let bench = Bench::stale(config().stale_if_error(HOUR), Act::Fails).await;
    let call = bench.start(0).await;
    bench.cache.invalidate(&0);
    assert!(call.await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn hit_does_not_wait_for_the_readiness_of_the_service() {
    let bench = Bench::new(config());
    bench.get(0).await.unwrap();
    let full = tower::limit::ConcurrencyLimit::new(bench.origin.service(), 0);
    let mut hit = Box::pin(bench.cache.layer(full).oneshot(0));
    assert_matches!(futures::poll!(&mut hit), Poll::Ready(Ok(1)));
}

#[tokio::test(start_paused = true)]
async fn result_of_a_fallback_is_marked_and_never_stored() {
    let origin = Origin::new();
    origin.state().act = Act::Fails;
    let fallback = FallbackLayer::new("prices", fallback::value(0_u32));
    let client = layer(config()).layer(fallback.layer(origin.service()));
    let calls = [(); 2].map(|()| Degraded::watch(client.clone().oneshot(0)));
    for (result, mark) in join_all(calls).await {
        assert_eq!((result.unwrap(), mark.is_some()), (0, true));
    }
    origin.state().act = Act::Works;
    assert_eq!(client.oneshot(0).await.unwrap(), 2);
}
