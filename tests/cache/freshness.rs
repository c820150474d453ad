//! Lifetimes, stale results, outages and early refreshes.

use std::time::Duration;

use futures::future::join_all;
use mainstay::{Deadline, Priority, Rng};
use test_support::{MS, SECOND, rounds};
use tokio::time::{Instant, sleep};

use crate::fixtures::{Act, Bench, HOUR, MINUTE, config, layer};

#[tokio::test(start_paused = true)]
async fn result_is_fresh_until_its_ttl() {
    let bench = Bench::new(config());
    bench.get(0).await.unwrap();
    sleep(59_999 * MS).await;
    assert_eq!(bench.get(0).await.unwrap(), 1);
    sleep(MS).await;
    assert_eq!(bench.get(0).await.unwrap(), 2);

    let longest = config().ttl(Duration::MAX).stale_if_error(Duration::MAX);
    let longest = longest.soft_timeout(Duration::MAX).early_refresh(true);
    let handle = bench.cache.handle();
    handle
        .reconfigure(longest.abandon_after(Duration::MAX))
        .unwrap();
    sleep(HOUR).await;
    assert_eq!(bench.get(0).await.unwrap(), 2);
    assert_eq!(bench.get(1).await.unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn stale_result_is_returned_while_one_fetch_refreshes() {
    let bench = Bench::stale(config().stale_while_revalidate(SECOND), Act::Works).await;
    let start = Instant::now();
    for result in join_all((0..100).map(|_| bench.get(0))).await {
        assert_eq!(result.unwrap(), 1);
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
    sleep(11 * MS).await;
    assert_eq!((bench.get(0).await.unwrap(), bench.fetches()), (2, 2));
    assert_eq!(bench.origin.state().context.1, Some(Priority::Low));
    sleep(MINUTE + SECOND).await;
    assert_eq!(bench.get(0).await.unwrap(), 3, "the window has ended");
}

#[tokio::test(start_paused = true)]
async fn failed_refresh_in_the_background_fails_no_call() {
    for act in [Act::Fails, Act::Panics, Act::Hangs] {
        let bench = Bench::stale(config().stale_while_revalidate(HOUR), act).await;
        for _ in 0..30 {
            assert_eq!(bench.get(0).await.unwrap(), 1);
            sleep(100 * MS).await;
        }
        assert!(bench.fetches() <= 4, "{act:?}: {}", bench.fetches());
    }
}

#[tokio::test(start_paused = true)]
async fn stale_result_replaces_failures_only_within_its_window() {
    for act in [Act::Fails, Act::Rejects, Act::Panics] {
        let bench = Bench::stale(config().stale_if_error(MINUTE), act).await;
        for result in join_all([bench.get(0), bench.get(0)]).await {
            assert_eq!(result.unwrap(), 1);
        }
        sleep(MINUTE).await;
        assert!(bench.get(0).await.is_err());
        let bench = Bench::stale(config(), act).await;
        assert!(bench.get(0).await.is_err());
    }
}

/// Calls each of ten stored keys 20 times a second for a minute. Returns the longest wait.
async fn outage(bench: &Bench, act: Act) -> Duration {
    for key in 0..10 {
        bench.get(key).await.unwrap();
    }
    sleep(MINUTE).await;
    bench.act(act);
    let mut calls = Vec::new();
    for number in 0..12_000 {
        let (key, start) = (number % 10, Instant::now());
        let call = bench.get(key);
        calls.push(tokio::spawn(async move {
            assert_eq!(call.await.unwrap(), key + 1);
            start.elapsed()
        }));
        sleep(5 * MS).await;
    }
    let waits = join_all(calls).await.into_iter().map(Result::unwrap);
    waits.max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn all_calls_in_a_minute_of_outage_are_served_with_few_fetches() {
    for (pause, most) in [(SECOND, 61), (10 * SECOND, 7)] {
        let bench = Bench::new(config().stale_if_error(HOUR).failure_pause(pause));
        outage(&bench, Act::Fails).await;
        let of_key = (bench.fetches() - 10) / 10;
        assert!((most * 3 / 4..=most).contains(&of_key), "{of_key}");
        bench.act(Act::Works);
        sleep(pause).await;
        assert!(bench.get(0).await.unwrap() > 10);
    }
}

#[tokio::test(start_paused = true)]
async fn hung_service_delays_no_call_beyond_the_soft_timeout() {
    // With 3 fetches, most calls go to the service directly.
    for fetches_max in [1000, 3] {
        let config = config().stale_if_error(HOUR).soft_timeout(100 * MS);
        let bench = Bench::new(config.fetches_max(fetches_max));
        assert_eq!(outage(&bench, Act::Hangs).await, 100 * MS);
        assert!(bench.running() <= fetches_max.min(10));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_fetch_continues_after_the_soft_timeout() {
    let config = config().stale_if_error(HOUR).soft_timeout(2 * MS);
    let bench = Bench::stale(config, Act::Works).await;
    assert_eq!(bench.get(0).await.unwrap(), 1);
    sleep(9 * MS).await;
    assert_eq!(bench.get(0).await.unwrap(), 2);
    assert_eq!(bench.get(1).await.unwrap(), 3, "nothing is stored for it");
}

#[tokio::test(start_paused = true)]
async fn stale_result_is_returned_at_the_deadline_of_its_caller() {
    let bench = Bench::stale(config().stale_if_error(HOUR), Act::Hangs).await;
    let result = Deadline::within(SECOND).scope(bench.get(0)).await;
    assert_eq!(result.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn hung_fetch_is_abandoned_and_blocks_its_key_no_longer() {
    let config = config().stale_while_revalidate(HOUR);
    let bench = Bench::stale(config.abandon_after(5 * SECOND), Act::Hangs).await;
    bench.get(0).await.unwrap();
    let waiter = bench.start(1).await;
    bench.act(Act::Works);
    sleep(5 * SECOND).await;
    assert_eq!(bench.get(1).await.unwrap(), 4);
    bench.get(0).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(bench.get(0).await.unwrap(), 5);
    sleep(45 * SECOND).await;
    assert_eq!(bench.running(), 1, "only the fetch with a waiter is left");
    assert!(!waiter.is_finished());
}

#[tokio::test(start_paused = true)]
async fn hung_refreshes_do_not_block_new_ones() {
    let config = config().stale_while_revalidate(HOUR).fetches_max(4);
    let bench = Bench::stale(config.abandon_after(SECOND), Act::Hangs).await;
    for _ in 0..20 {
        bench.get(0).await.unwrap();
        sleep(SECOND + MS).await;
    }
    assert_eq!(bench.fetches(), 21);
}

#[tokio::test(start_paused = true)]
async fn slow_fetch_stores_its_result_unless_a_newer_one_has() {
    for (second, stored) in [(HOUR, 2), (MS, 3)] {
        let config = config().stale_while_revalidate(HOUR);
        let bench = Bench::stale(config.abandon_after(5 * SECOND), Act::Works).await;
        for delay in [9 * SECOND, second] {
            bench.origin.state().delay = delay;
            bench.get(0).await.unwrap();
            sleep(6 * SECOND).await;
        }
        assert_eq!((bench.get(0).await.unwrap(), bench.fetches()), (stored, 3));
    }
    let bench = Bench::new(config().abandon_after(MS));
    for _ in 0..2 {
        assert_eq!(bench.get(0).await.unwrap(), 1);
    }
}

/// Runs processes with 100 calls a second each. Returns the calls that waited, and the fetches.
async fn fleet(early_refresh: bool, processes: u64) -> (f64, f64) {
    let process = async |seed| {
        let config = config().ttl(10 * SECOND).early_refresh(early_refresh);
        let bench = Bench::of(layer(config).rng(Rng::seeded(seed)));
        bench.origin.state().delay = 100 * MS;
        bench.get(0).await.unwrap();
        let mut waited = 0;
        for _ in 0..10_000 {
            let mut call = Box::pin(bench.get(0));
            if futures::poll!(&mut call).is_pending() {
                waited += 1;
                tokio::spawn(call);
            }
            sleep(10 * MS).await;
        }
        (f64::from(waited), f64::from(bench.fetches()))
    };
    let all = join_all((0..processes).map(process)).await.into_iter();
    all.fold((0.0, 0.0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
}

#[tokio::test(start_paused = true)]
async fn early_refresh_hides_the_fetch_for_few_more_fetches() {
    let processes = rounds(50);
    let calls = f64::from(u32::try_from(processes).unwrap()) * 10_000.0;
    let (with, without) = (fleet(true, processes).await, fleet(false, processes).await);
    let (waits, plain_waits, more) = (with.0 / calls, without.0 / calls, with.1 / without.1);
    println!("waiting calls: {waits}, without: {plain_waits}; ratio of fetches: {more}");
    assert!(waits < 0.0005 && plain_waits > 0.008 && more <= 1.15);
}
