//! The remedies for a server that evicts, and for a cluster that drops its connections.

use mainstay::idempotency::{Claimed, Store as _};
use mainstay_redis::{RedisCluster, RedisConfig, RedisConnection, RedisStore};
use mainstay_store_tests::redis;
use tokio::time::{sleep, timeout};

use crate::primary::{claim, tell};
use crate::{Cluster, SECOND};

#[tokio::test]
async fn each_remedy_for_eviction_lets_a_new_key_run() {
    // The default policy of many hosted services.
    let redis = redis(&["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"]).await;
    let url = format!("redis://{}/", redis.server.address());
    let connection = RedisConnection::open(url).await.unwrap();
    let store = |config| RedisStore::new(connection.clone(), config);
    let error = store(RedisConfig::default()).claim(&claim()).await;
    assert!(error.unwrap_err().to_string().contains("volatile-lru"));

    let allowed = store(RedisConfig::default().allow_eviction());
    let acquired = Claimed::Acquired { attempt: 1 };
    assert_eq!(allowed.claim(&claim()).await.unwrap(), acquired);

    let setting = "maxmemory-policy noeviction";
    tell(&redis, &format!("CONFIG SET {setting}")).await;
    let repaired = store(RedisConfig::default());
    assert_eq!(repaired.claim(&claim()).await.unwrap(), acquired);
}

#[tokio::test]
async fn cluster_serves_again_after_a_dropped_connection() {
    let cluster = Cluster::start().await;
    let client = cluster.client(3).response_timeout(SECOND * 2);
    let connection = RedisCluster::open(client.build().unwrap()).await.unwrap();
    let store = RedisStore::new(connection, RedisConfig::default());
    // So many random keys reach each of the three primaries.
    let serve = async || {
        for _ in 0..30 {
            while store.claim(&claim()).await.is_err() {
                sleep(SECOND / 10).await;
            }
        }
    };
    timeout(SECOND * 60, serve()).await.unwrap();
    for way in &cluster.ways {
        way.proxy.silence();
    }
    timeout(SECOND * 60, serve()).await.unwrap();
}
