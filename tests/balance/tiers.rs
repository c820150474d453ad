//! Failover to a second tier, and the return, with the whole stack.

use std::io;
use std::sync::Arc;

use http::Request;
use mainstay::Rate;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::budget::Unlimited;
use mainstay::deadline::{Deadline, DeadlineClientConfig};
use mainstay::quota::QuotaLayer;
use mainstay::stack::Stack;
use test_support::SECOND;
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{
    Act, Client, Fleet, Pool, Replica, WORKS, boxed, ejected, failed, get, in_turn, paced, stack,
};

fn served_by_second(results: &[Option<usize>], first: usize) -> usize {
    results.iter().flatten().filter(|it| **it >= first).count()
}

#[tokio::test(start_paused = true)]
async fn no_get_fails_while_a_tier_refuses_and_calls_return() {
    let fleet = Fleet::new([WORKS; 6]);
    let client = stack(&fleet.tiers(3), 3);
    assert_eq!(served_by_second(&paced(&client, 200, 10).await, 3), 0);
    fleet.set(0..3, Act::Refuses);
    assert_eq!(served_by_second(&paced(&client, 6000, 10).await, 3), 6000);
    fleet.set(0..3, WORKS);
    let results = paced(&client, 4200, 10).await;
    assert_eq!(failed(&results), 0);
    let last = results.iter().rposition(|it| *it >= Some(3)).unwrap();
    println!("the calls were back after {} s", last / 100);
    assert!(last < 4000);
}

#[tokio::test(start_paused = true)]
async fn no_get_fails_if_a_tier_is_dead_from_the_start() {
    for (size, gap) in [(1, 10), (3, 10), (3, 1000), (50, 1)] {
        let fleet = Fleet::new(vec![WORKS; size + 3]);
        fleet.set(0..size, Act::Refuses);
        let results = paced(&stack(&fleet.tiers(size), 3), 1200, gap).await;
        assert_eq!(failed(&results), 0, "{size} {gap}");
    }
}

/// The 50 calls before the first timeout need more retries than the budget of a new stack has. So
/// this stack has no limit, and a failure would be the fault of the balancer or of the breaker.
#[tokio::test(start_paused = true)]
async fn hanging_tier_fails_over_at_its_first_timeout() {
    let fleet = Fleet::new([Act::Hangs, Act::Hangs, Act::Hangs, WORKS]);
    let stack = Stack::client("stock")
        .without_body_timeout()
        .timeout(SECOND);
    let stack = stack.map_retry(|retry| retry.budget(Arc::new(Unlimited)));
    let client = boxed(stack.build().unwrap().service(Replica::new(fleet.tiers(3))));
    assert_eq!(failed(&paced(&client, 1200, 20).await), 0);
    assert_eq!(fleet.take()[51..120], [3; 69]);
}

/// Returns a stack whose only time limit is the `max` of `send_deadline`.
fn stack_with_max(pool: &Pool) -> Client {
    let stack = Stack::client("stock").without_body_timeout();
    let stack = stack.send_deadline(DeadlineClientConfig::default().max(SECOND));
    let stack = stack.map_retry(|retry| retry.budget(Arc::new(Unlimited)));
    // The deadline needs a real body, so the endpoint's number is lost.
    let pool = Replica::new(pool.clone()).map_response(|it| it.map(|_| String::new()));
    let client = stack.build().unwrap().service(pool);
    boxed(client.map_response(|it| it.map(|_| 0)))
}

#[tokio::test(start_paused = true)]
async fn hanging_tier_fails_over_at_the_max_of_send_deadline() {
    let fleet = Fleet::new([Act::Hangs, Act::Hangs, Act::Hangs, WORKS]);
    let client = stack_with_max(&fleet.tiers(3));
    assert_eq!(failed(&paced(&client, 1200, 20).await), 0);
    assert_eq!(fleet.take()[51..120], [3; 69]);
}

#[tokio::test(start_paused = true)]
async fn impatient_callers_move_no_call_to_the_next_tier() {
    let fleet = Fleet::new([WORKS; 2]);
    let client = stack_with_max(&fleet.tiers(1));
    in_turn(&client, 10).await;
    // After 50 ms, five times the usual latency, a timeout is a failure, but a cancellation is not.
    fleet.set([0], Act::Takes(SECOND / 2));
    for key in 0..50 {
        let call = Deadline::within(SECOND / 20).scope(get(&client, key));
        assert_eq!(call.await, None);
    }
    assert_eq!(fleet.counts(), [60, 0]);
}

#[tokio::test(start_paused = true)]
async fn call_moves_on_after_two_failures_in_a_tier() {
    let fleet = Fleet::new([Act::Refuses, Act::Refuses, Act::Refuses, WORKS]);
    assert_eq!(get(&stack(&fleet.tiers(3), 3), 0).await, Some(3));
    assert_eq!(fleet.take().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn retry_after_moves_the_call_without_the_wait() {
    let fleet = Fleet::new([Act::Limits(47), Act::Limits(47), WORKS]);
    let start = Instant::now();
    assert_eq!(get(&stack(&fleet.tiers(2), 3), 0).await, Some(2));
    assert!(start.elapsed() < 2 * SECOND);
    assert_eq!(fleet.take().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn retry_after_of_the_last_tier_is_obeyed() {
    let fleet = Fleet::new([Act::Limits(47), Act::Limits(9)]);
    let start = Instant::now();
    assert_eq!(get(&stack(&fleet.tiers(1), 3), 0).await, None);
    assert!(start.elapsed() >= 9 * SECOND);
    assert_eq!(fleet.take(), [0, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn tier_spills_by_its_available_share() {
    for (dead, spilled) in [(1, 0..1), (2, 130..190), (4, 670..770)] {
        let fleet = Fleet::new([WORKS; 6]);
        let pool = fleet.tiers(5);
        let pool = pool.by_key(|it: &Request<String>| Some(it.body().clone()));
        let client = stack(&pool, 1);
        for endpoint in 0..dead {
            fleet.set([endpoint], Act::Refuses);
            in_turn(&client, 100).await;
        }
        assert_eq!(ejected(&pool.handle()).len(), dead);
        let second = served_by_second(&in_turn(&client, 1000).await, 5);
        assert!(spilled.contains(&second), "{second} with {dead} dead");
    }
}

#[tokio::test(start_paused = true)]
async fn returned_tier_takes_its_calls_back_gradually() {
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let client = stack(&fleet.tiers(1), 3);
    paced(&client, 20, 10).await;
    fleet.set([0], WORKS);
    let results = paced(&client, 1000, 10).await;
    assert!(served_by_second(&results[100..300], 1) > 120);
    assert_eq!(served_by_second(&results[900..], 1), 0);
}

#[tokio::test(start_paused = true)]
async fn new_endpoints_send_no_call_to_the_next_tier() {
    let fleet = Fleet::new([WORKS; 10]);
    let second = || fleet.endpoint(9).tier(1);
    let pool = crate::fixtures::pool([fleet.endpoint(0), second()]);
    pool.replace(fleet.first(9).into_iter().chain([second()]))
        .unwrap();
    assert_eq!(
        served_by_second(&in_turn(&stack(&pool, 1), 200).await, 9),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn calls_do_not_spill_into_a_dead_tier() {
    let fleet = Fleet::new([WORKS, Act::Refuses, Act::Refuses, Act::Refuses]);
    let results = paced(&stack(&fleet.tiers(3), 1), 2000, 2).await;
    assert!(failed(&results) < 100, "{}", failed(&results));
}

#[tokio::test(start_paused = true)]
async fn budget_limits_the_retries_into_the_second_tier() {
    // All calls are in flight before the first timeout, so each one needs a retry.
    let fleet = Fleet::new([Act::Hangs, WORKS]);
    paced(&stack(&fleet.tiers(1), 3), 900, 1).await;
    let second = fleet.counts()[1];
    assert!((100..=300).contains(&second), "{second}");
}

#[tokio::test(start_paused = true)]
async fn impatient_caller_does_not_eject_a_tier_of_long_calls() {
    // Without earlier calls, the balancer has no usual latency.
    for earlier in [0, 3] {
        let fleet = Fleet::new([Act::Takes(20 * SECOND), WORKS]);
        let pool = fleet.tiers(1);
        let client = boxed(pool.clone());
        in_turn(&client, earlier).await;
        let _running = [(); 20].map(|()| tokio::spawn(get(&client, 0)));
        timeout(2 * SECOND, get(&client, 0)).await.unwrap_err();
        assert_eq!(ejected(&pool.handle()), [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_get_fails_or_waits_while_a_provider_is_at_its_limit() {
    let fleet = Fleet::new([Act::Limits(20), WORKS]);
    let start = Instant::now();
    let results = paced(&stack(&fleet.tiers(1), 3), 3000, 10).await;
    assert_eq!(failed(&results), 0);
    assert!(start.elapsed() < 31 * SECOND);
    assert!(fleet.counts()[0] < 10);
}

#[tokio::test(start_paused = true)]
async fn post_moves_to_the_next_tier_only_if_it_did_not_run() {
    for (act, attempts) in [(Act::Refuses, [1, 1]), (Act::Hangs, [1, 0])] {
        let fleet = Fleet::new([act, WORKS]);
        let post = Request::post("/").body(String::new()).unwrap();
        let result = stack(&fleet.tiers(1), 3).oneshot(post).await;
        assert_eq!(result.is_ok(), attempts[1] == 1);
        assert_eq!(fleet.counts(), attempts);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_quota_of_a_provider_go_to_the_next() {
    let fleet = Fleet::new([WORKS; 2]);
    let provider = |tier: u8, rate| {
        let quota = QuotaLayer::new("provider", Rate::per_hour(rate)).unwrap();
        let own = crate::fixtures::pool([fleet.endpoint(tier.into())]).map_err(BoxError::from);
        Endpoint::new(tier.to_string(), boxed(quota.layer(own))).tier(tier)
    };
    let providers = [provider(0, 5), provider(1, 100_000_000)];
    let pool = Balance::http("stock", providers, BalanceConfig::default()).unwrap();
    let client = stack(&Replica::new(pool.map_err(io::Error::other)), 3);
    assert_eq!(failed(&paced(&client, 1000, 20).await), 0);
    assert!((1..=5).contains(&fleet.counts()[0]));
}

#[tokio::test(start_paused = true)]
async fn second_provider_that_was_down_once_helps_again() {
    for healthy_seconds in [0, 60] {
        let fleet = Fleet::new([Act::Refuses; 3]);
        let pool = fleet.tiers(1);
        paced(&boxed(pool.clone()), 60, 1000).await;
        fleet.set([0], WORKS);
        paced(&boxed(pool.clone()), 15, 1000).await;
        fleet.set(0..3, WORKS);
        paced(&boxed(pool.clone()), healthy_seconds, 1000).await;
        assert!(healthy_seconds == 0 || ejected(&pool.handle()).is_empty());
        fleet.set([0], Act::Limits(120));
        assert_eq!(failed(&paced(&stack(&pool, 3), 100, 1000).await), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn time_alone_does_not_end_an_ejection() {
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let pool = fleet.tiers(1);
    let client = boxed(pool.clone());
    in_turn(&client, 5).await;
    sleep(100_000 * SECOND).await;
    assert_eq!(ejected(&pool.handle()), [0]);
    assert_eq!(failed(&in_turn(&client, 20).await), 1);
    fleet.set([0], WORKS);
    sleep(100_000 * SECOND).await;
    assert_eq!(failed(&in_turn(&client, 20).await), 0);
    assert_eq!(ejected(&pool.handle()), [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn rare_calls_stay_away_from_a_dead_tier() {
    let fleet = Fleet::new([Act::Status(502), WORKS]);
    let results = paced(&boxed(fleet.tiers(1)), 200, 600_000).await;
    assert!(failed(&results) < 15, "{}", failed(&results));
}

#[tokio::test(start_paused = true)]
async fn calls_pass_two_failing_tiers_with_one_attempt() {
    let fleet = Fleet::new([Act::Status(502), Act::Status(502), WORKS]);
    let tiers = (0..3).map(|tier: u8| fleet.endpoint(tier.into()).tier(tier));
    let results = paced(&stack(&crate::fixtures::pool(tiers), 3), 200, 100).await;
    assert_eq!(failed(&results), 0);
    assert!(fleet.take().len() < 240);
}
