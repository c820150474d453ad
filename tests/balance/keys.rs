//! Sticky keys.

use std::time::Duration;

use futures::FutureExt as _;
use http::Request;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use test_support::{MS, SECOND, few_of};
use tokio::time::sleep;
use tower::{ServiceExt, service_fn};

use crate::fixtures::{
    Act, Client, Fleet, Pool, WORKS, boxed, failed, get, in_flight, in_turn, paced, pool, stack,
};

fn key(request: &Request<String>) -> Option<String> {
    Some(request.body().clone()).filter(|key| !key.is_empty())
}

fn keyed(pool: &Pool) -> Client {
    boxed(pool.clone().by_key(key))
}

async fn owners(client: &Client, keys: u32) -> Vec<usize> {
    in_turn(client, keys).await.into_iter().flatten().collect()
}

/// The endpoints of the keys "0" to "59", computed with the reference implementation of XXH3.
#[tokio::test(start_paused = true)]
async fn order_of_keys_is_a_stored_format() {
    let fleet = Fleet::new([WORKS; 10]);
    let text = |owners: Vec<usize>| owners.iter().map(ToString::to_string).collect::<String>();
    let equal = "973897348786328796789862551139237133092574486688607914346042";
    assert_eq!(text(owners(&keyed(&fleet.pool()), 60).await), equal);
    let reversed = pool(fleet.first(10).into_iter().rev());
    assert_eq!(text(owners(&keyed(&reversed), 60).await), equal);

    let weights = fleet.first(3).into_iter().zip([100, 200, 50]);
    let weighted = pool(weights.map(|(endpoint, weight)| endpoint.weight(weight)));
    let expected = "100110021201111101100110121110111101012111110112100111221002";
    assert_eq!(text(owners(&keyed(&weighted), 60).await), expected);
}

/// The orders were computed in the same way.
#[tokio::test(start_paused = true)]
async fn retries_follow_the_order_of_their_key() {
    for (user, order) in [
        ("alice", [1, 2, 0]),
        ("bob", [0, 2, 1]),
        ("carol", [1, 0, 2]),
    ] {
        let fleet = Fleet::new([Act::Refuses; 3]);
        let names = fleet.first(3).into_iter().zip(["a", "b", "c"]);
        let pool = pool(names.map(|(endpoint, name)| endpoint.named(name)));
        get(&stack(&pool.by_key(key), 3), user).await;
        assert_eq!(fleet.take(), order);
    }
}

#[tokio::test(start_paused = true)]
async fn eleventh_endpoint_takes_an_eleventh_of_the_keys() {
    let endpoint = |number: usize| {
        let service = service_fn(move |_: u32| std::future::ready(Ok::<_, ()>(number)));
        Endpoint::new(format!("10.0.0.{number}:8080"), service)
    };
    let config = BalanceConfig::default().slow_start(Duration::ZERO);
    let pool = Balance::new("stock", (0..10).map(endpoint), config).unwrap();
    let pool = pool.by_key(|key: &u32| Some(key.to_le_bytes()));
    let owner = |key| pool.clone().oneshot(key).now_or_never().unwrap().unwrap();
    let before: Vec<_> = (0..100_000).map(owner).collect();
    let keys_of = |number| before.iter().filter(|it| **it == number).count();
    let fullest = (0..10).map(keys_of).max().unwrap();

    pool.replace((0..11).map(endpoint)).unwrap();
    let after = (0..100_000).map(owner).zip(&before);
    let moved: Vec<_> = after.filter(|(now, before)| now != *before).collect();
    println!(
        "{fullest} keys on the fullest endpoint; {} moved",
        moved.len()
    );
    assert!(fullest <= 10_400);
    assert!((8500..=9700).contains(&moved.len()));
    assert!(moved.iter().all(|(now, _)| *now == 10));
}

#[tokio::test(start_paused = true)]
async fn keys_move_only_to_a_starting_endpoint() {
    let fleet = Fleet::new([Act::Takes(Duration::ZERO); 4]);
    let pool = pool(fleet.first(3));
    let client = keyed(&pool);
    let mut before = owners(&client, 500).await;
    pool.replace(fleet.first(4)).unwrap();
    for taken in [5..30, 50..95, 100..150] {
        let now = owners(&client, 500).await;
        assert!(
            now.iter()
                .zip(&before)
                .all(|(now, before)| now == before || *now == 3)
        );
        assert!(taken.contains(&now.iter().filter(|it| **it == 3).count()));
        before = now;
        sleep(5 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_of_a_dead_endpoint_spread_and_no_other_moves() {
    let fleet = Fleet::new([WORKS; 5]);
    let client = stack(&fleet.pool().by_key(key), 2);
    let before = owners(&client, 400).await;
    fleet.set([2], Act::Refuses);
    let after = owners(&client, 400).await;
    let mut heirs = [0; 5];
    for (before, after) in before.iter().zip(&after) {
        assert!(before == after || *before == 2);
        heirs[*after] += usize::from(*before == 2);
    }
    assert_eq!(after.len(), 400);
    assert_eq!(
        heirs.iter().filter(|keys| **keys >= 8).count(),
        4,
        "{heirs:?}"
    );
    fleet.set([2], WORKS);
    in_turn(&client, 3000).await;
    assert_eq!(owners(&client, 400).await, before);
}

#[tokio::test(start_paused = true)]
async fn keys_skip_dead_endpoints_that_are_not_ejected() {
    for (count, act) in few_of([(3, Act::Refuses), (6, Act::Status(500)), (4, Act::Hangs)]) {
        let fleet = Fleet::new(vec![WORKS; count]);
        let client = stack(&fleet.pool().by_key(key), 1);
        let before = owners(&client, 200).await;
        fleet.set(1..count, act);
        paced(&client, 500, 20).await;
        let lost = failed(&paced(&client, 1500, 20).await);
        assert!(lost < 30, "{lost} with {act:?}");
        fleet.set(1..count, WORKS);
        paced(&client, 1000, 50).await;
        assert_eq!(owners(&client, 200).await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn hot_key_overloads_no_endpoint() {
    let fleet = Fleet::new([Act::Hangs; 10]);
    let pool = fleet.pool();
    let client = keyed(&pool);
    for call in 0..200 {
        tokio::spawn(get(&client, if call % 2 == 0 { 0 } else { call }));
    }
    sleep(MS).await;
    let fullest = in_flight(&pool.handle()).into_iter().max();
    assert_eq!(fullest, Some(25));
}

#[tokio::test(start_paused = true)]
async fn few_calls_in_flight_displace_no_key() {
    let fleet = Fleet::new([WORKS; 10]);
    let client = keyed(&fleet.pool());
    let all = futures::future::join_all((0..9).map(|_| get(&client, 0))).await;
    assert_eq!(all[..8], [Some(9); 8]);
    assert_ne!(all[8], Some(9));
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_key_are_spread() {
    let fleet = Fleet::new([WORKS; 3]);
    let client = keyed(&fleet.pool());
    for _ in 0..90 {
        get(&client, "").await;
    }
    assert!(fleet.counts().iter().all(|calls| *calls > 15));
}
