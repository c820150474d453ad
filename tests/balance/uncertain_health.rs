//! Health states that may be wrong: old ejections, and the results of active checks.

use std::io;
use std::sync::Arc;

use futures::future::join_all;
use http::{Request, Response};
use mainstay::balance::{ActiveCheck, Endpoint};
use test_support::{Events, MS, SECOND, few_of};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tower::service_fn;

use crate::checks::checked;
use crate::fixtures::{
    Act, Client, Fleet, Replica, WORKS, boxed, ejected, failed, get, in_turn, paced, pool, respond,
    stack,
};

async fn burst(client: &Client, calls: u32) -> Vec<Option<usize>> {
    join_all((0..calls).map(|key| get(client, key))).await
}

/// Returns a client whose first endpoint was ejected a minute ago, and works again.
async fn after_a_fault(fleet: &Fleet, first_tier: usize) -> Client {
    let pool = fleet.tiers(first_tier);
    let client = boxed(pool.clone());
    fleet.set([0], Act::Refuses);
    paced(&client, 3000, 2).await;
    assert_eq!(ejected(&pool.handle()), [0]);
    fleet.set([0], WORKS);
    sleep(60 * SECOND).await;
    fleet.take();
    client
}

#[tokio::test(start_paused = true)]
async fn one_call_of_a_burst_ends_an_old_ejection() {
    for (first_tier, least) in [(3, 28), (1, 86)] {
        let fleet = Fleet::new([WORKS; 3]);
        let client = after_a_fault(&fleet, first_tier).await;
        assert_eq!(failed(&burst(&client, 90).await), 0);
        assert_eq!(fleet.counts()[0], 1);
        sleep(10 * SECOND).await;
        assert_eq!(failed(&burst(&client, 90).await), 0);
        assert!(fleet.counts()[0] >= least);
    }
}

#[tokio::test(start_paused = true)]
async fn failure_elsewhere_probes_an_expired_ejection() {
    for first_tier in [2, 1] {
        let fleet = Fleet::new([WORKS; 2]);
        let client = after_a_fault(&fleet, first_tier).await;
        fleet.set([1], Act::Refuses);
        assert!(failed(&in_turn(&client, 6).await) <= 1, "{first_tier}");
    }
}

#[tokio::test(start_paused = true)]
async fn quiet_client_keeps_avoiding_a_dead_endpoint() {
    for first_tier in [3, 1] {
        let fleet = Fleet::new([WORKS; 3]);
        let client = after_a_fault(&fleet, first_tier).await;
        fleet.set([0], Act::Refuses);
        assert!(failed(&paced(&client, 200, 60_000).await) <= 8);
    }
}

#[tokio::test(start_paused = true)]
async fn rare_bursts_lose_no_calls_to_endpoints_that_stay_dead() {
    let shapes = [(2, 1, 1), (6, 4, 4), (3, 3, 1)];
    let cases = [Act::Refuses, Act::Hangs].map(|act| shapes.map(|shape| (act, shape)));
    for (act, (endpoints, first_tier, dead)) in few_of(cases.concat()) {
        let fleet = Fleet::new(vec![WORKS; endpoints]);
        let client = stack(&fleet.tiers(first_tier), 3);
        paced(&client, 50, 5).await;
        fleet.set(0..dead, act);
        paced(&client, 1000, 10).await;
        // Steady calls avoid one endpoint that hangs without ejecting it. A burst ejects it.
        sleep(120 * SECOND).await;
        burst(&client, 100).await;
        for _ in 0..5 {
            sleep(120 * SECOND).await;
            fleet.take();
            assert_eq!(failed(&burst(&client, 100).await), 0, "{act:?} {dead}");
            let wasted: usize = fleet.counts()[..dead].iter().sum();
            assert!(
                wasted <= dead,
                "{wasted} with {act:?} on {dead} of {endpoints}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn checks_take_out_most_endpoints_if_their_calls_hang() {
    let [calls, checks] = [(); 2].map(|()| Fleet::new([WORKS; 5]));
    let pool = checked(&calls, &checks, &[0; 5]);
    let client = boxed(tower::timeout::Timeout::new(pool, 30 * SECOND));
    paced(&client, 100, 10).await;
    calls.set(0..4, Act::Hangs);
    checks.set(0..4, Act::Hangs);
    let results = paced(&client, 2000, 10).await;
    assert_eq!(failed(&results[700..]), 0);
}

#[tokio::test(start_paused = true)]
async fn burst_loses_one_call_for_each_of_many_dead_endpoints() {
    for (act, tiers) in [(Act::Hangs, [0, 0, 0, 1]), (Act::Refuses, [0; 4])] {
        let [calls, checks] = [(); 2].map(|()| Fleet::new([act, act, act, WORKS]));
        let client = stack(&checked(&calls, &checks, &tiers), 1);
        sleep(10 * SECOND).await;
        assert_eq!(failed(&burst(&client, 100).await), 3, "{act:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn first_burst_uses_endpoints_whose_checks_are_mostly_wrong() {
    let pool = pool((0..10).map(|number| limited(number, 9, Act::Status(500))));
    let check = ActiveCheck::http("/ready").unwrap();
    let client = stack(&pool.active_check(check).unwrap(), 1);
    sleep(10 * SECOND).await;
    assert_eq!(failed(&burst(&client, 500).await), 0);
}

#[tokio::test(start_paused = true)]
async fn long_or_failed_calls_do_not_end_a_drain() {
    for act in [Act::Takes(SECOND), Act::Status(500)] {
        let calls = Fleet::new([WORKS; 2]);
        let client = boxed(checked(
            &calls,
            &Fleet::new([Act::Status(503), WORKS]),
            &[0, 0],
        ));
        sleep(100 * MS).await;
        for nth in 0..2000 {
            calls.set([1], if nth % 20 < 3 { act } else { WORKS });
            tokio::spawn(get(&client, nth));
            sleep(5 * MS).await;
        }
        assert_eq!(calls.counts()[0], 0, "{act:?}");
    }
}

/// Ten replicas serve 100 calls a second each. The checks of the first `wrong` get this result.
fn limited(number: usize, wrong: usize, check: Act) -> Endpoint<Replica> {
    let workers = Arc::new(Semaphore::new(2));
    let service = service_fn(move |request: Request<String>| {
        let workers = Arc::clone(&workers);
        async move {
            if request.uri() == "/ready" {
                return respond(number, if number < wrong { check } else { WORKS }).await;
            }
            let _worker = workers.acquire().await;
            sleep(20 * MS).await;
            io::Result::Ok(Response::new(number))
        }
    });
    Endpoint::new(format!("e{number}"), Replica::new(service))
}

#[tokio::test(start_paused = true)]
async fn wrong_checks_lose_no_calls_near_the_capacity() {
    for check in few_of([Act::Status(500), Act::Refuses, Act::Hangs, Act::Status(503)]) {
        for wrong in [3, 5, 9, 10] {
            let pool = pool((0..10).map(|number| limited(number, wrong, check)));
            let client = stack(&pool, 1);
            paced(&client, 200, 5).await;
            let check_all = ActiveCheck::http("/ready").unwrap();
            let _checked = pool.active_check(check_all).unwrap();
            sleep(3 * SECOND).await;
            let lost = failed(&paced(&client, 1000, 2).await);
            assert_eq!(lost, 0, "{wrong} checks with {check:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_endpoint_without_a_result_does_not_get_all_calls() {
    for check in [Act::Status(500), Act::Status(503)] {
        let endpoints = |count| (0..count).map(|number| limited(number, 99, check));
        let check_all = ActiveCheck::http("/ready").unwrap();
        let pool = pool(endpoints(5)).active_check(check_all).unwrap();
        sleep(100 * MS).await;
        pool.replace(endpoints(6)).unwrap();
        let served = paced(&boxed(pool.clone()), 100, 5).await;
        assert!(served.iter().filter(|it| **it == Some(5)).count() < 20);
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_that_are_not_ready_drain_while_one_is_enough() {
    let pool = pool((0..10).map(|number| limited(number, 9, Act::Status(503))));
    let check = ActiveCheck::http("/ready").unwrap();
    let client = stack(&pool.active_check(check).unwrap(), 1);
    sleep(100 * MS).await;
    assert_eq!(paced(&client, 400, 12).await, [Some(9); 400]);
    assert_eq!(burst(&client, 8).await, [Some(9); 8]);
}

#[tokio::test(start_paused = true)]
async fn dead_endpoint_that_its_check_has_found_costs_one_call() {
    for act in [Act::Refuses, Act::Hangs, Act::Status(500)] {
        let [calls, checks] = [(); 2].map(|()| Fleet::new([act, WORKS, WORKS]));
        let client = stack(&checked(&calls, &checks, &[0; 3]), 1);
        sleep(5 * SECOND).await;
        assert_eq!(failed(&paced(&client, 20, 1000).await), 0, "{act:?}");
        for lost in [1, 0, 0] {
            assert_eq!(failed(&burst(&client, 60).await), lost, "{act:?}");
            sleep(100 * SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn broken_endpoint_with_the_only_passing_check_is_avoided() {
    // "Not ready" holds until the other endpoint has failed enough calls for an ejection.
    for (check, most) in [(Act::Status(500), 8), (Act::Status(503), 12)] {
        let calls = Fleet::new([WORKS, Act::Refuses]);
        let client = boxed(checked(&calls, &Fleet::new([check, WORKS]), &[0, 0]));
        sleep(5 * SECOND).await;
        let lost = failed(&paced(&client, 200, 50).await);
        assert!(lost <= most, "{lost} with {check:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn log_has_the_cause_and_the_cost_of_an_ejection() {
    let events = Events::capture();
    let [calls, checks] = [(); 2].map(|()| Fleet::new([WORKS; 2]));
    let client = boxed(checked(&calls, &checks, &[0, 1]));
    calls.set([0], Act::Refuses);
    in_turn(&client, 5).await;
    calls.set([0], WORKS);
    paced(&client, 200, 100).await;
    checks.set([0], Act::Status(404));
    assert_eq!(paced(&client, 50, 100).await, [Some(0); 50]);
    checks.set([0], Act::Status(503));
    sleep(2 * SECOND).await;
    let lines = events.fields();
    let expected = [
        ["endpoint ejected", "e0: 5 consecutive failures"],
        ["endpoint returned", "s and 5 failed calls"],
        ["check fails, but calls work", "e0: status 404"],
        ["endpoint ejected", "e0: check: not ready"],
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    for (line, parts) in lines.iter().zip(expected) {
        assert!(parts.iter().all(|part| line.contains(part)), "{line}");
    }
}
