//! Ejection, probes and the slow start. A sticky key sends all calls to the endpoint under test.

use std::time::Duration;

use http::Request;
use mainstay::Deadline;
use mainstay::balance::{BalanceConfig, BalanceHandle};
use mainstay::timeout::TimeoutLayer;
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep, timeout};
use tower::Layer;

use crate::fixtures::{
    Act, Client, Fleet, WORKS, boxed, ejected, failed, get, in_turn, paced, stack,
};

/// Two endpoints. All calls prefer endpoint 1.
struct Pair {
    fleet: Fleet,
    handle: BalanceHandle,
    bare: Client,
    stack: Client,
}

impl Pair {
    async fn new(config: BalanceConfig, act: Act) -> Self {
        let fleet = Fleet::new([WORKS; 2]);
        let pool = fleet.pool().by_key(|_: &Request<String>| Some("0"));
        let (handle, bare) = (pool.handle(), boxed(pool.clone()));
        handle.reconfigure(config).unwrap();
        assert_eq!(in_turn(&bare, 10).await, [Some(1); 10]);
        fleet.take();
        fleet.set([1], act);
        let stack = stack(&pool, 1);
        Self {
            fleet,
            handle,
            bare,
            stack,
        }
    }

    async fn ejected(config: BalanceConfig, act: Act) -> Self {
        let pair = Self::new(config, act).await;
        in_turn(&pair.stack, 5).await;
        assert!(pair.is_out());
        pair
    }

    fn is_out(&self) -> bool {
        ejected(&self.handle) == [1]
    }

    /// Returns the seconds until a call goes to endpoint 1.
    async fn next_probe(&self) -> u64 {
        let start = Instant::now();
        while get(&self.bare, 0).await == Some(0) {}
        start.elapsed().as_secs()
    }
}

#[tokio::test(start_paused = true)]
async fn ejection_needs_consecutive_failures() {
    for (failures, act) in [
        (5, Act::Refuses),
        (5, Act::Hangs),
        (4, Act::Unavailable(1)),
        (8, Act::Refuses),
    ] {
        let pair = Pair::new(BalanceConfig::default().eject_after(failures), act).await;
        in_turn(&pair.stack, failures - 1).await;
        pair.fleet.set([1], WORKS);
        get(&pair.stack, 0).await;
        pair.fleet.set([1], act);
        in_turn(&pair.stack, failures - 1).await;
        assert!(!pair.is_out(), "{act:?}");
        get(&pair.stack, 0).await;
        assert!(pair.is_out(), "{act:?}");
        assert_eq!(get(&pair.stack, 0).await, Some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn ejection_doubles_up_to_its_maximum() {
    let config = BalanceConfig::default().max_ejection(6 * SECOND);
    let pair = Pair::ejected(config, Act::Refuses).await;
    for expected in [1, 2, 4, 6, 6] {
        assert_eq!(pair.next_probe().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_extends_an_ejection_up_to_5_minutes() {
    for (asked, expected) in [(45, 45), (u32::MAX, 300)] {
        let pair = Pair::ejected(BalanceConfig::default(), Act::Unavailable(asked)).await;
        pair.fleet.set([0], Act::Takes(500 * MS));
        assert_eq!(pair.next_probe().await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn one_probe_runs_and_a_dropped_one_frees_its_slot() {
    let pair = Pair::ejected(BalanceConfig::default(), Act::Refuses).await;
    pair.fleet.set([1], Act::Hangs);
    in_turn(&pair.bare, 4).await;
    sleep(SECOND).await;
    pair.fleet.take();
    let probe = tokio::spawn(get(&pair.bare, 0));
    sleep(MS).await;
    in_turn(&pair.bare, 5).await;
    assert_eq!(pair.fleet.counts(), [5, 1]);
    probe.abort();
    sleep(MS).await;
    pair.fleet.set([1], WORKS);
    assert_eq!(get(&pair.bare, 0).await, Some(1));
    assert!(!pair.is_out());
}

#[tokio::test(start_paused = true)]
async fn probe_that_never_ends_does_not_block_the_return() {
    let pair = Pair::ejected(BalanceConfig::default(), Act::Refuses).await;
    pair.fleet.set([1], Act::Hangs);
    in_turn(&pair.bare, 4).await;
    sleep(SECOND).await;
    let _probe = tokio::spawn(get(&pair.bare, 0));
    sleep(MS).await;
    pair.fleet.set([1], WORKS);
    assert_eq!(pair.next_probe().await, 30);
    assert!(!pair.is_out());
}

#[tokio::test(start_paused = true)]
async fn success_from_before_an_ejection_does_not_end_it() {
    let pair = Pair::new(BalanceConfig::default(), Act::Takes(500 * MS)).await;
    let early = tokio::spawn(get(&pair.bare, 0));
    sleep(MS).await;
    pair.fleet.set([1], Act::Refuses);
    in_turn(&pair.bare, 5).await;
    assert_eq!(early.await.unwrap(), Some(1));
    assert!(pair.is_out());
}

#[tokio::test(start_paused = true)]
async fn quick_failures_beside_running_calls_do_not_eject() {
    let pair = Pair::new(BalanceConfig::default(), Act::Takes(60 * SECOND)).await;
    let _running = [(); 7].map(|()| tokio::spawn(get(&pair.bare, 0)));
    sleep(MS).await;
    pair.fleet.set([1], Act::Refuses);
    assert_eq!(failed(&in_turn(&pair.bare, 7).await), 7);
    assert!(!pair.is_out());
}

#[tokio::test(start_paused = true)]
async fn only_a_long_cancelled_call_is_a_failure() {
    for (patience, is_out) in [(50 * MS, false), (200 * MS, true)] {
        let pair = Pair::new(BalanceConfig::default(), Act::Hangs).await;
        for _ in 0..5 {
            timeout(patience, get(&pair.bare, 0)).await.unwrap_err();
        }
        assert_eq!(pair.is_out(), is_out);
    }
}

#[tokio::test(start_paused = true)]
async fn deadline_ejects_only_if_it_left_the_usual_time() {
    for (left, is_out) in [(5 * MS, false), (30 * MS, true)] {
        let pair = Pair::new(BalanceConfig::default(), Act::Hangs).await;
        for _ in 0..5 {
            Deadline::within(left).scope(get(&pair.stack, 0)).await;
        }
        assert_eq!(pair.is_out(), is_out);
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_long_handler_blames_no_endpoint() {
    let pair = Pair::new(BalanceConfig::default(), Act::Hangs).await;
    let bare = pair.bare.clone();
    let handler = tower::service_fn(move |_| {
        let call = get(&bare, 0);
        async {
            sleep(970 * MS).await;
            Ok::<_, tower::BoxError>(http::Response::new(call.await.unwrap()))
        }
    });
    let server = boxed(TimeoutLayer::new("server", SECOND).unwrap().layer(handler));
    assert_eq!(failed(&in_turn(&server, 5).await), 5);
    assert_eq!(pair.handle.snapshot()[1].failures(), 0);
}

#[tokio::test(start_paused = true)]
async fn at_most_half_is_ejected_and_all_recover() {
    for count in 1..=7 {
        let fleet = Fleet::new(vec![WORKS; count]);
        let pool = fleet
            .pool()
            .by_key(|it: &Request<String>| Some(it.body().clone()));
        let client = boxed(pool.clone());
        let mut most = 0;
        for endpoint in 0..count {
            fleet.set([endpoint], Act::Refuses);
            in_turn(&client, 100).await;
            most = most.max(ejected(&pool.handle()).len());
        }
        assert_eq!(most, count / 2);
        fleet.set(0..count, WORKS);
        assert_eq!(failed(&paced(&client, 400, 100).await), 0);
        assert_eq!(ejected(&pool.handle()), [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn rare_calls_are_not_all_probes() {
    let fleet = Fleet::new([Act::Refuses, WORKS, WORKS]);
    let results = paced(&boxed(fleet.pool()), 300, 120_000).await;
    assert!(failed(&results) < 20, "{}", failed(&results));
}

#[tokio::test(start_paused = true)]
async fn share_of_a_new_endpoint_grows_during_the_slow_start() {
    for (slow_start, at_first) in [(10 * SECOND, 10..70), (Duration::ZERO, 120..200)] {
        let fleet = Fleet::new([Act::Takes(MS); 3]);
        let pool = crate::fixtures::pool(fleet.first(2));
        let config = BalanceConfig::default().slow_start(slow_start);
        pool.handle().reconfigure(config).unwrap();
        pool.replace(fleet.first(3)).unwrap();
        let client = boxed(pool);
        in_turn(&client, 500).await;
        let first = fleet.counts()[2];
        assert!(at_first.contains(&first), "{first}");
        sleep(slow_start).await;
        in_turn(&client, 500).await;
        assert!((120..200).contains(&fleet.counts()[2]));
    }
}
