//! The writes for one primary still share their `WAIT` after the store has reconnected.
//!
//! On a primary without a replica, each `WAIT` blocks the connection for 300 ms. With one for each
//! slot, that primary would take all batches in flight, and would seem unresponsive again.
//! The test counts commands, because durations depend on the machine.

use std::collections::HashSet;
use std::iter::repeat_with;

use mainstay::idempotency::{Claim, Store as _};
use mainstay_redis::{Connection, Error, RedisConfig, RedisStore};
use mainstay_store_tests::Engine;
use redis::cluster_routing::Slot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::primary::{claim, tell};
use crate::redis_cluster::open;
use crate::{Cluster, SECOND};

/// The writes that are sent together.
const WRITES: usize = 10;

#[tokio::test]
async fn writes_share_a_wait_after_a_reconnect() {
    let cluster = Cluster::start().await;
    let mut connection = open(cluster.client(3).connection_timeout(SECOND * 5)).await;
    let store = RedisStore::new(connection.clone(), RedisConfig::default().replicas(1));
    let waits = async || count_waits(&store, &cluster.nodes[1]).await;
    // The first request makes the store read the slots.
    _ = timeout(SECOND, store.claim(&claim())).await;
    until("the slots are read", async || waits().await == Some(1)).await;

    cluster.ways[1].proxy.silence();
    until("the store reconnects", async || {
        _ = timeout(SECOND / 10, store.claim(&claims(1)[0])).await;
        let read = redis::Cmd::hget("mainstay:{c}", "v");
        let response = timeout(SECOND, read.exec_async(&mut connection)).await;
        matches!(response, Ok(Ok(())))
    })
    .await;
    let count = waits().await.expect("the primary responds");
    // An abandoned write from above can add its own `WAIT`.
    assert!(count < WRITES / 2, "{count} for {WRITES} writes");
}

/// Sends `WRITES` claims to the second primary, and returns the number of `WAIT` commands.
/// Returns `None` unless that primary has executed them all.
async fn count_waits(store: &RedisStore<impl Connection>, primary: &Engine) -> Option<usize> {
    let total = async || statistic(primary, "cmdstat_wait:calls=").await;
    let before = total().await;
    let mut writes = JoinSet::new();
    for claim in claims(WRITES) {
        let store = store.clone();
        writes.spawn(async move { store.claim(&claim).await });
    }
    let results = timeout(SECOND * 60, writes.join_all()).await.ok()?;
    let is_executed = |result| matches!(result, Err(Error::Unconfirmed { .. }));
    let count = total().await - before;
    results.into_iter().all(is_executed).then_some(count)
}

/// Returns claims of keys on the second primary, which has no replica.
fn claims(count: usize) -> Vec<Claim> {
    let slots: HashSet<_> = (5461..10923).filter_map(Slot::new).collect();
    let claims = repeat_with(claim).filter(|claim| {
        let key = [b"mainstay:key:".as_slice(), claim.key.as_bytes()].concat();
        slots.contains(&Slot::for_key(key))
    });
    claims.take(count).collect()
}

/// Returns the number after `label` in the statistics of a node.
async fn statistic(node: &Engine, label: &str) -> usize {
    let info = tell(node, "INFO all").await;
    info.split_once(label).map_or(0, |(_, rest)| {
        rest.split([',', '\r']).next().unwrap().parse().unwrap()
    })
}

/// Waits until a condition holds. Unlike `eventually`, it lets each attempt finish.
async fn until(name: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async { while !holds().await {} };
    timeout(SECOND * 90, wait).await.expect(name);
}
