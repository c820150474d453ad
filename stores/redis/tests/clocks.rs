//! Only the server's clock decides when a lease ends.

mod support;

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _};
use mainstay::idempotency::{Claimed, Store as _};
use mainstay_redis::{RedisConfig, RedisLease, RedisStore};
use mainstay_store_tests::{claim_to_one_key, redis, with_wrong_clocks};
use support::connect;

#[tokio::test(flavor = "multi_thread")]
async fn client_with_a_wrong_clock_takes_nothing_over() {
    let redis = redis(&[]).await;
    let address = redis.server.address();
    let connection = connect(address).await;
    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    let claimed = store.claim(&claim_to_one_key()).await.unwrap();
    assert_eq!(claimed, Claimed::Acquired { attempt: 1 });
    let mut lease = RedisLease::new("clocks", connection, RedisConfig::default()).unwrap();
    lease.acquire(None).await.unwrap();
    let clients = tokio::task::spawn_blocking(move || with_wrong_clocks("client", address));
    while !clients.is_finished() {
        lease.renew().await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    clients.await.unwrap();
}

#[tokio::test]
#[ignore = "a process of the test above"]
async fn client() {
    let address = std::env::var("ADDRESS").unwrap().parse().unwrap();
    let connection = connect(address).await;
    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    let claimed = store.claim(&claim_to_one_key()).await.unwrap();
    assert_matches!(claimed, Claimed::InFlight { .. });
    let mut lease = RedisLease::new("clocks", connection, RedisConfig::default()).unwrap();
    let taken = lease.acquire(None).await;
    assert_matches!(taken, Err(AcquireError::Taken { .. }));
}
