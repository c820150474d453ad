//! The choice of an endpoint for first attempts, retries and hedges.

use std::collections::HashSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::Ready;
use http::{Request, Response};
use mainstay::Ratio;
use mainstay::balance::Endpoint;
use mainstay::budget::{TokenBudget, TokenConfig, Unlimited};
use mainstay::hedge::HedgeConfig;
use mainstay::stack::Stack;
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::Service;
use tower::limit::ConcurrencyLimit;

use crate::fixtures::{
    Act, Fleet, Replica, WORKS, boxed, ejected, failed, get, in_flight, in_turn, paced, pool, stack,
};

#[tokio::test(start_paused = true)]
async fn healthy_endpoints_get_equal_shares() {
    let fleet = Fleet::new([WORKS; 4]);
    paced(&boxed(fleet.pool()), 2000, 1).await;
    let counts = fleet.counts();
    assert!(
        counts.iter().all(|it| (450..550).contains(it)),
        "{counts:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn endpoint_that_fails_quickly_gets_under_2_percent() {
    let fleet = Fleet::new([Act::Refuses, WORKS, WORKS]);
    let results = paced(&boxed(fleet.pool()), 2000, 1).await;
    assert!((1..40).contains(&failed(&results)), "{}", failed(&results));
}

#[tokio::test(start_paused = true)]
async fn quick_error_responses_attract_no_calls() {
    for (status, gap) in [(404, 1), (501, 10), (302, 50), (401, 500)] {
        let slow = Act::Takes(100 * MS);
        let fleet = Fleet::new([Act::Status(status), slow, slow]);
        let lost = failed(&paced(&boxed(fleet.pool()), 900, gap).await);
        assert!(lost < 330, "{lost} with {status}");
    }
}

#[tokio::test(start_paused = true)]
async fn error_responses_of_all_endpoints_change_no_share() {
    let fleet = Fleet::new([Act::Status(404); 3]);
    paced(&boxed(fleet.pool()), 900, 1).await;
    assert!(fleet.counts().iter().all(|calls| *calls > 250));
}

#[tokio::test(start_paused = true)]
async fn recovered_endpoint_gets_its_share_of_rare_calls() {
    for (gap, outage) in [(100, 600), (1000, 60), (1000, 10), (20_000, 60)] {
        let fleet = Fleet::new([Act::Refuses, WORKS, WORKS]);
        let client = boxed(fleet.pool());
        paced(&client, outage, gap).await;
        fleet.set([0], WORKS);
        paced(&client, (45_000 / gap).max(60), gap).await;
        fleet.take();
        paced(&client, 150, gap).await;
        let counts = fleet.counts();
        assert!(counts[0] > 30, "{counts:?} with a gap of {gap}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_endpoint_is_avoided_and_then_used_again() {
    let fleet = Fleet::new([Act::Takes(200 * MS), WORKS, WORKS]);
    let client = boxed(fleet.pool());
    in_turn(&client, 1000).await;
    assert!(fleet.counts()[0] < 30);
    fleet.set([0], WORKS);
    paced(&client, 300, 100).await;
    fleet.take();
    in_turn(&client, 300).await;
    assert!(fleet.counts()[0] > 70);
}

#[tokio::test(start_paused = true)]
async fn canary_gets_its_weight_at_any_load() {
    for latency in [1, 10, 100] {
        let fleet = Fleet::new([Act::Takes(latency * MS); 3]);
        let weighted = [100, 90, 10].into_iter().zip(fleet.first(3));
        let pool = pool(weighted.map(|(weight, endpoint)| endpoint.weight(weight)));
        paced(&boxed(pool), 3000, 1).await;
        let canary = fleet.counts()[2];
        assert!((115..185).contains(&canary), "{canary} at {latency} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_canary_loses_its_share() {
    let fleet = Fleet::new([WORKS, WORKS, Act::Takes(300 * MS)]);
    let endpoints = [
        fleet.endpoint(0),
        fleet.endpoint(1),
        fleet.endpoint(2).weight(50),
    ];
    in_turn(&boxed(pool(endpoints)), 1000).await;
    assert!(fleet.counts()[2] < 30);
}

#[tokio::test(start_paused = true)]
async fn hung_canary_takes_no_more_workers_than_a_replica() {
    for weight in [1, 10, 50, 99, 100] {
        let fleet = Fleet::new([WORKS; 3]);
        let canary = fleet.endpoint(2).weight(weight);
        let pool = pool(fleet.first(2).into_iter().chain([canary]));
        let client = boxed(pool.clone());
        fleet.set([2], Act::Hangs);
        let workers = futures::future::join_all((0..12).map(|_| in_turn(&client, u32::MAX)));
        let _ = tokio::time::timeout(2 * SECOND, workers).await;
        let hung = fleet.counts()[2];
        assert!((1..=7).contains(&hung), "{hung} with a weight of {weight}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_go_to_different_endpoints() {
    for _ in 0..20 {
        let fleet = Fleet::new([Act::Refuses; 5]);
        assert_eq!(get(&stack(&fleet.pool(), 5), 0).await, None);
        assert_eq!(fleet.counts(), [1; 5]);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_a_timeout_goes_elsewhere() {
    let fleet = Fleet::new([Act::Hangs, Act::Hangs, WORKS]);
    assert_eq!(failed(&paced(&stack(&fleet.pool(), 3), 30, 1).await), 0);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_never_try_an_endpoint_twice() {
    for has_key in [false, true] {
        let log = Arc::new(Mutex::new(Vec::new()));
        let endpoints = (0..6).map(|number| {
            let log = Arc::clone(&log);
            let hangs = tower::service_fn(move |request: Request<String>| {
                log.lock().unwrap().push((request.into_body(), number));
                std::future::pending()
            });
            Endpoint::new(format!("e{number}"), Replica::new(hangs))
        });
        let pool = pool(endpoints).by_key(move |_: &Request<String>| has_key.then_some("key"));
        let stack = Stack::client("stock")
            .without_body_timeout()
            .without_breaker();
        let stack = stack.map_retry(|retry| retry.budget(Arc::new(Unlimited)));
        let client = stack.timeout(SECOND).build().unwrap();
        paced(&boxed(client.service(Replica::new(pool))), 40, 10).await;
        let log = log.lock().unwrap();
        assert_eq!(log.len(), 120);
        assert_eq!(log.iter().collect::<HashSet<_>>().len(), log.len());
    }
}

#[tokio::test(start_paused = true)]
async fn rare_failures_take_no_share_away() {
    let fleet = Fleet::new([WORKS; 4]);
    let client = boxed(fleet.pool());
    paced(&client, 200, 1).await;
    fleet.set([0], Act::Refuses);
    while get(&client, 0).await.is_some() {}
    fleet.set([0], WORKS);
    fleet.take();
    paced(&client, 2000, 1).await;
    let counts = fleet.counts();
    assert!(counts[0] > 450, "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn single_endpoint_gets_the_retries() {
    let fleet = Fleet::new([Act::Refuses]);
    assert_eq!(get(&stack(&fleet.pool(), 3), 0).await, None);
    assert_eq!(fleet.counts(), [3]);
}

#[tokio::test(start_paused = true)]
async fn balancer_sends_nothing_beyond_the_budget() {
    let fleet = Fleet::new([Act::Refuses; 3]);
    let budget = Arc::new(TokenBudget::new(TokenConfig::default()).unwrap());
    let stack = Stack::client("stock")
        .without_body_timeout()
        .without_breaker();
    let stack = stack
        .map_retry(|retry| retry.budget(budget))
        .build()
        .unwrap();
    let client = boxed(stack.service(Replica::new(fleet.pool())));
    in_turn(&client, 200).await;
    assert!(fleet.take().len() > 200);
    in_turn(&client, 50).await;
    assert_eq!(fleet.take().len(), 50);
}

#[tokio::test(start_paused = true)]
async fn hedge_goes_elsewhere_and_its_loser_is_not_a_failure() {
    for has_retry in [true, false] {
        let fleet = Fleet::new([WORKS; 2]);
        // With a key, the hedge would otherwise go to the same endpoint.
        let pool = fleet.pool().by_key(|_: &Request<String>| Some("key"));
        let handle = pool.handle();
        let hedge = HedgeConfig::from(Ratio::percent(50).unwrap()).min_delay(200 * MS);
        let stack = Stack::client("stock").without_body_timeout().hedge(hedge);
        let stack = stack.build().unwrap();
        let off = mainstay::retry::RetryConfig::default().enabled(has_retry);
        stack.handle().reconfigure([off.into()]).unwrap();
        let client = boxed(stack.service(Replica::new(pool)));
        let own = in_turn(&client, 200).await[0].unwrap();
        fleet.set([own], Act::Hangs);
        let start = Instant::now();
        assert_eq!(in_turn(&client, 8).await, [Some(1 - own); 8]);
        assert!(start.elapsed() < 2 * SECOND);
        assert_eq!(handle.snapshot()[own].failures(), 0);
        assert_eq!((ejected(&handle), in_flight(&handle)), (vec![], vec![0, 0]));
    }
}

#[tokio::test(start_paused = true)]
async fn retry_avoids_the_endpoint_of_a_hedge_that_failed_first() {
    let fleet = Fleet::new([WORKS; 3]);
    let pool = fleet.pool().by_key(|_: &Request<String>| Some("key"));
    let hedge = HedgeConfig::from(Ratio::percent(50).unwrap()).min_delay(200 * MS);
    let stack = Stack::client("stock").without_body_timeout().hedge(hedge);
    let stack = stack.timeout(SECOND).build().unwrap();
    let client = boxed(stack.service(Replica::new(pool)));
    let own = in_turn(&client, 200).await[0].unwrap();
    fleet.set(0..3, Act::Refuses);
    fleet.set([own], Act::Hangs);
    fleet.take();
    get(&client, 0).await;
    assert_eq!(fleet.take()[..3].iter().collect::<HashSet<_>>().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn call_waits_until_its_endpoint_is_ready() {
    let fleet = Fleet::new([WORKS]);
    let limited = ConcurrencyLimit::new(fleet.pool(), 1);
    let pool = pool([Endpoint::new("limited", Replica::new(limited))]);
    let (client, start) = (boxed(pool.clone()), Instant::now());
    let calls: Vec<_> = (0..3).map(|key| tokio::spawn(get(&client, key))).collect();
    sleep(MS).await;
    assert_eq!(in_flight(&pool.handle()), [3]);
    calls[1].abort();
    futures::future::join_all(calls).await;
    assert_eq!(
        (start.elapsed(), in_flight(&pool.handle())),
        (20 * MS, vec![0])
    );
}

#[derive(Clone)]
struct NeverReady;

impl Service<Request<String>> for NeverReady {
    type Response = Response<usize>;
    type Error = io::Error;
    type Future = Ready<io::Result<Response<usize>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Err(io::ErrorKind::NotConnected.into()))
    }

    fn call(&mut self, _: Request<String>) -> Self::Future {
        panic!("called without being ready")
    }
}

#[tokio::test(start_paused = true)]
async fn readiness_error_is_a_failure_and_keeps_the_endpoint() {
    let fleet = Fleet::new([WORKS]);
    let pool = pool([
        fleet.endpoint(0),
        Endpoint::new("broken", Replica::new(NeverReady)),
    ]);
    let client = stack(&pool, 2);
    assert_eq!(failed(&paced(&client, 200, 1).await), 0);
    let before = pool.handle().snapshot()[1].failures();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(failed(&paced(&client, 200, 1).await), 0);
    assert!(before > 0 && pool.handle().snapshot()[1].failures() > before);
}

#[tokio::test(start_paused = true)]
async fn endpoint_that_panics_has_no_load_and_attracts_no_calls() {
    let panics = tower::service_fn(|_| -> Ready<io::Result<Response<usize>>> { panic!("broken") });
    let works = Fleet::new([WORKS]).endpoint(0);
    let pool = pool([Endpoint::new("broken", Replica::new(panics)), works]);
    let (client, mut panics) = (stack(&pool, 3), 0);
    for key in 0..100 {
        panics += u32::from(tokio::spawn(get(&client, key)).await.is_err());
    }
    assert!((1..5).contains(&panics), "{panics}");
    assert_eq!(in_flight(&pool.handle()), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn reading_the_state_changes_no_choice() {
    let mut logs = Vec::new();
    for reads in [false, true] {
        let fleet = Fleet::new([Act::Refuses, Act::Takes(50 * MS), WORKS, WORKS]);
        let pool = fleet.pool();
        let client = boxed(pool.clone());
        for key in 0..300 {
            get(&client, key).await;
            sleep(100 * MS).await;
            drop(reads.then(|| pool.handle().snapshot()));
        }
        logs.push(fleet.take());
    }
    assert_eq!(logs[0], logs[1]);
}
