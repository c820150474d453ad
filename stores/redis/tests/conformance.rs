//! The suites for stores and for lease stores, on a real server.

mod support;

use std::time::Duration;

use mainstay::coordination::TimingConfig;
use mainstay::coordination::conformance::{check as check_lease, check_expiry};
use mainstay::idempotency::conformance::check;
use mainstay_redis::{RedisConfig, RedisLease, RedisStore};

use mainstay_store_tests::{LONG_TTL, StoredKeys, check_with_ageing, redis};
use redis::aio::ConnectionManager;
use support::connect;

#[tokio::test(flavor = "multi_thread")]
async fn store_meets_its_contract() {
    let redis = redis(&["--appendfsync", "no"]).await;
    let connection = connect(redis.server.address()).await;
    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    let passed = check_with_ageing(store, Hashes(connection)).await;
    passed.unwrap_or_else(|report| panic!("{report}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn store_meets_its_contract_with_short_leases() {
    let redis = redis(&["--appendfsync", "no"]).await;
    let connection = connect(redis.server.address()).await;
    let store = RedisStore::new(connection, RedisConfig::default());
    let passed = check(store, Duration::from_millis(100)).await;
    passed.unwrap_or_else(|report| panic!("{report}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_meets_its_contract() {
    check_leases(LONG_TTL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_meets_its_contract_with_short_leases() {
    check_leases(Duration::from_secs(1)).await;
}

async fn check_leases(ttl: Duration) {
    let redis = redis(&["--appendfsync", "no"]).await;
    let connection = connect(redis.server.address()).await;
    let timing = TimingConfig::default().ttl(ttl);
    let open = |name: &str, node| {
        let config = RedisConfig::default().timing(timing).node(node);
        RedisLease::new(name, connection.clone(), config).expect("valid settings")
    };
    let passed = check_lease(open).await;
    passed.unwrap_or_else(|report| panic!("{report}"));
    let passed = check_expiry(open).await;
    passed.unwrap_or_else(|report| panic!("{report}"));
}

/// The idempotency keys of a server that stores nothing else.
struct Hashes(ConnectionManager);

impl StoredKeys for Hashes {
    async fn age(&self, time: Duration) {
        // The field `l` is the end of the lease in microseconds.
        let script = "
            for _, key in ipairs(redis.call('KEYS', '*')) do
                local ends = redis.call('HGET', key, 'l')
                if ends then
                    redis.call('HSET', key, 'l', string.format('%.0f', ends - ARGV[1] * 1000))
                end
                local left = redis.call('PTTL', key)
                if left >= 0 then
                    redis.call('PEXPIRE', key, string.format('%.0f', left - ARGV[1]))
                end
            end";
        let mut command = redis::cmd("EVAL");
        command.arg(script).arg(0).arg(time.as_millis().to_string());
        command.exec_async(&mut self.0.clone()).await.unwrap();
    }
}
