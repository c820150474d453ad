//! Failures that one caller has caused must not take the endpoints away from the others.

use futures::future::join_all;
use http::Request;
use mainstay::balance::Endpoint;
use test_support::{MS, SECOND, few_of};
use tokio::time::{sleep, timeout};
use tower::service_fn;

use crate::fixtures::{
    Act, Fleet, Replica, WORKS, boxed, ejected, get, in_turn, paced, pool, respond, stack,
};
use crate::scenario::SplitMix;

#[tokio::test(start_paused = true)]
async fn quota_of_one_caller_ejects_no_replica() {
    for (first_tier, has_key) in [(4, false), (4, true), (3, true)] {
        let fleet = Fleet::new([Act::Limits(300); 4]);
        let key = move |it: &Request<String>| has_key.then(|| it.body().clone());
        let pool = fleet.tiers(first_tier).by_key(key);
        let client = boxed(pool.clone());
        for _ in 0..20 {
            get(&client, "greedy").await;
        }
        assert_eq!(ejected(&pool.handle()), [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn tier_returns_at_once_if_other_callers_have_no_limit() {
    let fleet = Fleet::new([Act::Limits(300); 4]);
    let pool = fleet.tiers(3);
    let client = boxed(pool.clone());
    in_turn(&client, 20).await;
    assert_eq!(ejected(&pool.handle()), [0, 1, 2]);
    fleet.set(0..4, WORKS);
    sleep(SECOND).await;
    fleet.take();
    paced(&client, 200, 10).await;
    assert!(fleet.counts()[3] < 10);
    assert_eq!(ejected(&pool.handle()), [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn keys_leave_a_replica_that_limits_all_of_them() {
    let fleet = Fleet::new([Act::Limits(1), WORKS]);
    let pool = fleet
        .pool()
        .by_key(|it: &Request<String>| Some(it.body().clone()));
    in_turn(&boxed(pool.clone()), 30).await;
    assert_eq!(ejected(&pool.handle()), [0]);
}

#[tokio::test(start_paused = true)]
async fn burst_of_cancelled_calls_causes_no_failover() {
    for (size, calls, patience) in [(1, 40, 150 * MS), (3, 40, 5 * SECOND), (20, 500, SECOND)] {
        let fleet = Fleet::new(vec![WORKS; size + 1]);
        let client = boxed(fleet.tiers(size));
        in_turn(&client, 100).await;
        fleet.set(0..size, Act::Hangs);
        join_all((0..calls).map(|key| timeout(patience, get(&client, key)))).await;
        fleet.set(0..size, WORKS);
        paced(&client, 200, 10).await;
        assert_eq!(fleet.counts()[size], 0);
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_cancellations_in_a_tier_cause_a_failover() {
    let fleet = Fleet::new([WORKS; 4]);
    let pool = fleet.tiers(3);
    let client = boxed(pool.clone());
    in_turn(&client, 100).await;
    fleet.set(0..3, Act::Hangs);
    for key in 0..300 {
        tokio::spawn(timeout(200 * MS, get(&client, key)));
        sleep(10 * MS).await;
    }
    assert_eq!(ejected(&pool.handle()), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn requests_that_fail_everywhere_cause_no_failover() {
    for (near, share, attempts, act) in few_of([
        (2, 0.05, 3, Act::Status(500)),
        (2, 0.1, 3, Act::Unavailable(5)),
        (3, 0.1, 3, Act::Hangs),
        (1, 0.3, 3, Act::Status(500)),
        (2, 0.25, 1, Act::Status(500)),
    ]) {
        let mut rng = SplitMix(1);
        let is_broken: Vec<_> = (0..2000).map(|_| rng.chance(share)).collect();
        let endpoints = (0..=near).map(|number| {
            let is_broken = is_broken.clone();
            let service = service_fn(move |request: Request<String>| {
                let key: usize = request.body().parse().unwrap();
                respond(number, if is_broken[key] { act } else { WORKS })
            });
            Endpoint::new(number.to_string(), Replica::new(service)).tier((number == near).into())
        });
        let results = paced(&stack(&pool(endpoints), attempts), 2000, 50).await;
        let far = results.iter().filter(|it| **it == Some(near)).count();
        let first = results.iter().position(|it| *it == Some(near));
        assert!(
            far < 30,
            "{far} from call {first:?} with {share} and {act:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn streak_of_requests_that_fail_in_all_tiers_ejects_nothing() {
    let fleet = Fleet::new([Act::Status(500); 3]);
    let pool = fleet.tiers(2);
    for key in 0..30 {
        get(&stack(&pool, 3), key).await;
        assert_eq!(ejected(&pool.handle()), [0; 0]);
    }
}
