//! Many clients compete for the same keys while the server crashes and connections break.
//!
//! `MAINSTAY_ROUNDS` sets the number of keys.

mod support;

use std::sync::Arc;
use std::time::Duration;

use mainstay_redis::{RedisConfig, RedisStore};
use mainstay_store_tests::{Contest, Disturb, Proxy, Won, disturb, redis, rounds};
use redis::aio::ConnectionManager;
use tokio::time::Instant;

use support::connect;

type Stores = Vec<Arc<RedisStore<ConnectionManager>>>;

const CLIENTS: usize = 64;

/// Runs a contest over four connections, and causes faults until it ends.
async fn under_faults<F>(contest: impl FnOnce(Stores) -> F) -> Won
where
    F: Future<Output = Won> + Send + 'static,
{
    let mut redis = redis(&[]).await;
    let proxy = Proxy::new(redis.server.address()).await;
    let mut stores = Vec::new();
    for _ in 0..4 {
        let connection = connect(proxy.address()).await;
        stores.push(Arc::new(RedisStore::new(
            connection,
            RedisConfig::default(),
        )));
    }
    let began = Instant::now();
    let contest = tokio::spawn(contest(stores));
    let (seed, mut faults) = (rand::random::<u64>(), 0);
    println!("seed {seed}");
    while !contest.is_finished() {
        let seed = seed.wrapping_add(faults);
        disturb(&mut redis.server, &proxy, &Disturb::ALL, 1, seed).await;
        faults += 1;
    }
    let won = contest.await.expect("the contest ends well");
    println!("{won:?} after {faults} faults in {:?}", began.elapsed());
    won
}

#[tokio::test(flavor = "multi_thread")]
async fn each_key_is_won_once() {
    let (clients, keys) = (CLIENTS, rounds(100));
    let contest = Contest { clients, keys };
    let contest = |stores: Stores| async move { contest.each_key_is_won_once(&stores).await };
    let won = under_faults(contest).await;
    assert_eq!(won.takeovers, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_waits_for_the_lease() {
    let (clients, keys) = (CLIENTS, rounds(100));
    let contest = Contest { clients, keys };
    let contest =
        |stores: Stores| async move { contest.takeover_waits_for_the_lease(&stores).await };
    let won = under_faults(contest).await;
    assert!(won.takeovers > 0);
}

/// The claim may take effect late, and its key is then free for the same owner only.
#[tokio::test]
async fn server_that_hangs_causes_an_error_in_time() {
    use mainstay::coordination::LeaseStore as _;
    use mainstay_redis::RedisLease;

    let redis = redis(&[]).await;
    let connection = connect(redis.server.address()).await;
    let mut lease = RedisLease::new("hangs", connection, RedisConfig::default()).unwrap();
    lease.acquire(None).await.unwrap();
    redis.server.pause();
    // No reply can arrive, so only timers end the calls. A paused clock measures them exactly.
    tokio::time::pause();
    let began = Instant::now();
    lease.renew().await.unwrap_err();
    assert!(began.elapsed() < Duration::from_secs(1));
    lease.acquire(None).await.unwrap_err();
    lease.release().await;
    assert!(began.elapsed() < Duration::from_secs(2));
    tokio::time::resume();
    redis.server.resume();
    // The server now runs the delayed requests. None of them may leave a lease behind.
    let connection = connect(redis.server.address()).await;
    let mut other = RedisLease::new("hangs", connection, RedisConfig::default()).unwrap();
    lease.release().await;
    other.acquire(None).await.unwrap();
}
