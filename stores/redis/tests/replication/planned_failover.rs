//! `CLUSTER FAILOVER`, with a client that reads from replicas.
//!
//! The old primary keeps the client's connection, and runs its scripts without a redirect. Each
//! user has its own connection, so no user finds the new primary through another.

use std::collections::BTreeMap;
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _, TimingConfig};
use mainstay::idempotency::{Claim, Claimed, Store as _};
use mainstay::rate::{Meter, RateStore as _};
use mainstay_redis::{Connection, RedisCluster, RedisConfig, RedisLease, RedisStore};
use mainstay_store_tests::Engine;
use redis::cluster::ClusterClient;
use redis::cluster_read_routing::RandomReplicaStrategy;
use tokio::time::{sleep, timeout};

use crate::primary::{claim, eventually, tell};
use crate::support::connect;
use crate::{join, replicated_cluster};

const SECOND: Duration = Duration::from_secs(1);

/// A cluster whose first primary has all keys of the test.
struct Cluster {
    nodes: Vec<Engine>,
    client: ClusterClient,
}

impl Cluster {
    /// The client has the README's user, which may also read from replicas.
    async fn start() -> Self {
        let nodes = replicated_cluster().await;
        let page = include_str!("../../README.md").lines();
        let rules = page.filter(|line| line.starts_with("ACL "));
        for rule in rules.chain(["ACL SETUSER billing +readonly"]) {
            for node in &nodes {
                assert_eq!(tell(node, rule).await, "OK");
            }
        }
        let url = format!("redis://billing:password@{}/", nodes[0].server.address());
        let client = ClusterClient::builder([url]).read_routing_strategy(RandomReplicaStrategy);
        let client = client.build().unwrap();
        Self { nodes, client }
    }

    async fn open(&self) -> RedisCluster {
        let mut opened = None;
        eventually(async || {
            opened = RedisCluster::open(self.client.clone()).await.ok();
            opened.is_some()
        })
        .await;
        opened.unwrap()
    }

    /// Returns when the first primary has become a replica of its replica.
    async fn fail_over(&self) {
        let (old, voter, new) = (&self.nodes[0], &self.nodes[1], &self.nodes[2]);
        let replicas = format!("CLUSTER REPLICAS {}", tell(old, "CLUSTER MYID").await);
        for node in [old, voter] {
            eventually(async || tell(node, &replicas).await.contains("slave")).await;
        }
        let has_followed = async || tell(old, "ROLE").await.contains("\"connected\"");
        // Redis gives up a failover after 5 s.
        for _ in 0..5 {
            tell(new, "CLUSTER FAILOVER").await;
            if timeout(SECOND * 10, eventually(has_followed)).await.is_ok() {
                return;
            }
        }
        panic!("the replica has not taken over");
    }
}

/// The hash tag puts all keys into slot 3300. No lease expires during a test.
fn config(replicas: u32) -> RedisConfig {
    let timing = TimingConfig::default().ttl(SECOND * 600);
    let config = RedisConfig::default().prefix("mainstay:{b}");
    config.timing(timing).replicas(replicas)
}

fn lease<C: Connection>(name: &str, connection: C, replicas: u32) -> RedisLease<C> {
    RedisLease::new(name, connection, config(replicas)).unwrap()
}

async fn finds_leader(follower: &mut RedisLease<impl Connection>) -> bool {
    let acquired = follower.acquire(None).await;
    matches!(acquired, Err(AcquireError::Taken { .. }))
}

/// Returns false if no attempt succeeds within 30 s.
async fn succeeds(mut attempt: impl AsyncFnMut() -> bool) -> bool {
    let attempts = async {
        while timeout(SECOND, attempt()).await != Ok(true) {
            sleep(SECOND / 20).await;
        }
    };
    timeout(SECOND * 30, attempts).await.is_ok()
}

async fn fields(node: &Engine, key: &str) -> BTreeMap<String, Vec<u8>> {
    let mut connection = connect(node.server.address()).await;
    let read = redis::Cmd::hgetall(key);
    read.query_async(&mut connection).await.unwrap()
}

/// These scripts write nothing, so the old primary rejects only their `WAIT`.
#[tokio::test]
async fn followers_and_duplicates_find_the_new_primary() {
    let cluster = Cluster::start().await;
    let mut leader = lease("report", cluster.open().await, 1);
    let mut follower = lease("report", cluster.open().await, 1);
    let mut plain = lease("report", join(&cluster.client).await, 1);
    let store = RedisStore::new(cluster.open().await, config(1));
    let first = claim();
    let owner = claim().owner;
    let duplicate = Claim { owner, ..first };
    eventually(async || store.claim(&first).await.is_ok()).await;
    eventually(async || leader.acquire(None).await.is_ok()).await;
    let mut is_served = async || {
        tokio::join!(
            succeeds(async || finds_leader(&mut follower).await),
            succeeds(async || finds_leader(&mut plain).await),
            succeeds(async || {
                matches!(store.claim(&duplicate).await, Ok(Claimed::InFlight { .. }))
            }),
        )
    };
    assert_eq!(Box::pin(is_served()).await, (true, true, true), "before");
    let lock = fields(&cluster.nodes[0], "mainstay:{b}lease:report").await;
    assert!(!lock.is_empty());

    cluster.fail_over().await;
    assert_eq!(Box::pin(is_served()).await, (true, true, true), "after");
    let unchanged = fields(&cluster.nodes[2], "mainstay:{b}lease:report").await;
    assert_eq!(unchanged, lock);

    eventually(async || leader.renew().await.is_ok()).await;
    leader.release().await;
    eventually(async || follower.acquire(None).await.is_ok()).await;
}

/// A replica of Valkey 9.1 rejects the write of a script as "a non local key". Redis returns that
/// error only from a writable replica, and otherwise `READONLY`.
#[tokio::test]
async fn writes_find_the_new_primary_after_either_error() {
    let run = async |read_only: &str| {
        let cluster = Cluster::start().await;
        let setting = format!("CONFIG SET replica-read-only {read_only}");
        assert_eq!(tell(&cluster.nodes[0], &setting).await, "OK");
        let keys = RedisStore::new(cluster.open().await, config(0));
        let confirmed = RedisStore::new(cluster.open().await, config(1));
        let plain = RedisStore::new(join(&cluster.client).await, config(0));
        let limits = RedisStore::new(cluster.open().await, config(0));
        let mut leader = lease("report", cluster.open().await, 0);
        eventually(async || leader.acquire(None).await.is_ok()).await;
        let mut is_served = async || {
            let served = tokio::join!(
                succeeds(async || keys.claim(&claim()).await.is_ok()),
                succeeds(async || confirmed.claim(&claim()).await.is_ok()),
                succeeds(async || plain.claim(&claim()).await.is_ok()),
                succeeds(async || charges(&limits).await),
                succeeds(async || leader.renew().await.is_ok()),
            );
            <[bool; 5]>::from(served)
        };
        assert_eq!(Box::pin(is_served()).await, [true; 5], "before");

        cluster.fail_over().await;
        assert_eq!(Box::pin(is_served()).await, [true; 5], "{setting}");
    };
    tokio::join!(Box::pin(run("yes")), Box::pin(run("no")));
}

async fn charges(store: &RedisStore<impl Connection>) -> bool {
    let mut meters = [Meter {
        id: 1,
        unit: SECOND,
        price: SECOND,
        capacity: SECOND * 1000,
        used: Duration::ZERO,
        unreported: Duration::ZERO,
    }];
    let charged = store.charge("api", &mut meters, Duration::MAX).await;
    charged.is_ok()
}
