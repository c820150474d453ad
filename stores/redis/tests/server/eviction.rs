//! Idempotency keys on a server that evicts.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use mainstay::coordination::LeaseStore as _;
use mainstay::idempotency::{Claimed, IdempotencyConfig, RunOnce, Store, StoreDown};
use mainstay_redis::{RedisConfig, RedisStore};
use mainstay_store_tests::redis;
use tokio::time::{sleep, timeout};

use super::support::connect;
use super::{MINUTE, claim, lease, store};

const EVICTS: [&str; 4] = ["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"];

/// Counts the charges of all keys.
#[derive(Default)]
struct Charges(Arc<AtomicU32>);

impl Charges {
    /// Returns the number of the key's charge.
    async fn pay(&self, once: &RunOnce<impl Store>, key: &str) -> Option<u32> {
        let count = Arc::clone(&self.0);
        let charge = move || ready(Ok::<_, ()>(count.fetch_add(1, Relaxed) + 1));
        once.run(key, charge).await.ok()
    }
}

#[tokio::test]
async fn new_key_fails_with_the_remedy_unless_it_is_allowed() {
    for policy in ["volatile-lru", "allkeys-lfu", "volatile-ttl"] {
        let redis = redis(&["--maxmemory", "100mb", "--maxmemory-policy", policy]).await;
        let connection = connect(redis.server.address()).await;
        let error = store(&connection).claim(&claim(1, 1)).await.unwrap_err();
        for part in [policy, "noeviction", "allow_eviction"] {
            assert!(error.to_string().contains(part), "{error}");
        }
        lease("job", &connection).acquire(None).await.unwrap();

        let allowed = RedisStore::new(connection, RedisConfig::default().allow_eviction());
        let claimed = allowed.claim(&claim(2, 1)).await.unwrap();
        assert_eq!(claimed, Claimed::Acquired { attempt: 1 });
    }
}

#[tokio::test]
async fn server_without_a_memory_limit_accepts_new_keys() {
    let redis = redis(&["--maxmemory", "0", "--maxmemory-policy", "allkeys-lru"]).await;
    let store = store(&connect(redis.server.address()).await);
    store.claim(&claim(1, 1)).await.unwrap();
}

#[tokio::test]
async fn old_key_replays_and_failed_key_runs_after_the_repair() {
    let redis = redis(&EVICTS).await;
    let mut connection = connect(redis.server.address()).await;
    let open = |config| {
        let store = RedisStore::new(connection.clone(), config);
        RunOnce::single_tenant("payments", IdempotencyConfig::default(), store).unwrap()
    };
    let (before, once) = (
        open(RedisConfig::default().allow_eviction()),
        open(RedisConfig::default()),
    );
    let charges = Charges::default();
    assert_eq!(charges.pay(&before, "old").await, Some(1));
    for number in 0..50 {
        assert_eq!(charges.pay(&once, &format!("new {number}")).await, None);
        assert_eq!(charges.pay(&once, "old").await, Some(1));
    }

    let mut repair = redis::cmd("CONFIG");
    repair.arg(&["SET", "maxmemory-policy", "noeviction"]);
    repair.exec_async(&mut connection).await.unwrap();
    let repaired = async {
        while charges.pay(&once, "new 0").await.is_none() {
            sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(MINUTE, repaired).await.unwrap();
    assert_eq!(charges.pay(&once, "new 49").await, Some(3));
}

#[tokio::test]
async fn store_down_run_still_uses_the_keys() {
    let redis = redis(&EVICTS).await;
    let store = store(&connect(redis.server.address()).await);
    let config = IdempotencyConfig::default().store_down(StoreDown::Run);
    let (once, charges) = (
        RunOnce::single_tenant("payments", config, store).unwrap(),
        Charges::default(),
    );
    assert_eq!(charges.pay(&once, "a").await, Some(1));
    let replayed = async {
        loop {
            match charges.pay(&once, "a").await {
                Some(charge) => return charge,
                None => sleep(Duration::from_millis(10)).await,
            }
        }
    };
    assert_eq!(timeout(MINUTE, replayed).await, Ok(1));
}

#[tokio::test]
async fn rejected_key_leaves_no_claim_once_the_policy_is_known() {
    let redis = redis(&EVICTS).await;
    let connection = connect(redis.server.address()).await;
    let strict = store(&connection);
    while strict.claim(&claim(1, 1)).await.is_ok() {}
    strict.claim(&claim(2, 1)).await.unwrap_err();

    let allowed = RedisStore::new(connection, RedisConfig::default().allow_eviction());
    let claimed = allowed.claim(&claim(2, 2)).await.unwrap();
    assert_eq!(claimed, Claimed::Acquired { attempt: 1 });
}

#[tokio::test]
async fn store_down_run_holds_the_key_of_a_running_request() {
    let redis = redis(&EVICTS).await;
    let store = store(&connect(redis.server.address()).await);
    while store.claim(&claim(1, 1)).await.is_ok() {}
    let config = IdempotencyConfig::default().store_down(StoreDown::Run);
    let once = RunOnce::single_tenant("payments", config, store).unwrap();

    let duplicate = once.clone();
    let charges = Charges::default();
    let count = Arc::clone(&charges.0);
    let pay_twice = move || async move {
        // A task of its own, as the duplicate request of a client has.
        let second = tokio::spawn(async move { charges.pay(&duplicate, "a").await });
        Ok::<_, ()>(second.await.unwrap())
    };
    assert_eq!(once.run("a", pay_twice).await.ok(), Some(None));
    assert_eq!(count.load(Relaxed), 0);
}
