//! Writes that their caller has given up, and that reach the server after newer writes.

use std::net::SocketAddr;

use mainstay::coordination::TimingConfig;
use mainstay_redis::{RedisConfig, RedisConnection, RedisLease};
use mainstay_store_tests::comeback::until_ok;
use mainstay_store_tests::{LATE_WRITES_TTL, LeaseWrite, NewerTerm, late_lease_writes, redis};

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
