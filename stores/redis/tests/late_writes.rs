//! Writes that their caller has given up, and that reach the server after newer writes.

use std::net::SocketAddr;

use mainstay::coordination::TimingConfig;
use mainstay_redis::{RedisConfig, RedisConnection, RedisLease, RedisStore};
use mainstay_store_tests::comeback::until_ok;
use mainstay_store_tests::{
    KeyWrite, LATE_WRITES_TTL, LeaseWrite, NewerTerm, NewerWrite, late_key_writes,
    late_lease_writes, redis,
};

async fn connect(address: SocketAddr) -> RedisConnection {
    until_ok(async || RedisConnection::open(format!("redis://{address}/")).await).await
}

#[tokio::test]
async fn late_lease_write_ends_no_newer_term() {
    let redis = redis(&["--appendonly", "no"]).await;
    let config = RedisConfig::default().timing(TimingConfig::default().ttl(LATE_WRITES_TTL));
    let open = async |name: &str, address| {
        RedisLease::new(name, connect(address).await, config.clone()).unwrap()
    };
    let harmful = late_lease_writes(redis.server.address(), open).await;
    // The limit of the README: the server remembers only the attempt of the latest leader.
    assert_eq!(harmful, [(LeaseWrite::Acquire, NewerTerm::OtherEnded)]);
}

#[tokio::test]
async fn late_key_write_changes_nothing_of_another_owner() {
    let redis = redis(&["--appendonly", "no"]).await;
    let open = async |address| RedisStore::new(connect(address).await, RedisConfig::default());
    let changing = late_key_writes(redis.server.address(), open).await;
    let expected = [
        // The layer releases such a claim again.
        (KeyWrite::Claim, NewerWrite::OwnRelease),
        // A result is stored even if its key is gone. The layer never sends both.
        (KeyWrite::Finish, NewerWrite::OwnRelease),
        // This is the execution that the operator wanted to remove.
        (KeyWrite::Purge, NewerWrite::OwnFinish),
    ];
    assert_eq!(changing, expected);
}
