//! Writes that replicas confirm, failover to a replica, and a cluster.

#[path = "replication/planned_failover.rs"]
mod planned_failover;
mod primary;
mod support;

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::Rng;
use mainstay::idempotency::{Claim, Claimed, Fenced, Owner, Store, StoreKey, Stored};
use mainstay_redis::{Connection, Error, RedisCluster, RedisConfig, RedisStore};
use mainstay_store_tests::{Command, Contest, Engine, Proxy, program, redis, rounds};
use redis::aio::ConnectionManager;
use redis::cluster::{ClusterClient, NodeAddress};
use redis::cluster_async::ClusterConnection;
use redis::cluster_routing::{RoutingInfo, SingleNodeRoutingInfo};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use primary::{claim, confirming, eventually, replica_of, tell};
use support::connect;

fn store(connection: ConnectionManager, replicas: u32) -> RedisStore<ConnectionManager> {
    RedisStore::new(connection, RedisConfig::default().replicas(replicas))
}

async fn promote(replica: &Engine) -> ConnectionManager {
    let mut connection = connect(replica.server.address()).await;
    let mut promote = redis::cmd("REPLICAOF");
    let promote = promote.arg("NO").arg("ONE").exec_async(&mut connection);
    promote.await.unwrap();
    connection
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_loses_claims_that_the_replica_missed() {
    let mut primary = redis(&[]).await;
    let proxy = Proxy::new(primary.server.address()).await;
    let replica = replica_of(proxy.address().port()).await;
    let before = store(connect(primary.server.address()).await, 0);
    proxy.delay(Duration::from_secs(60));
    let claim = claim();
    let granted = before.claim(&claim).await.unwrap();
    assert_eq!(granted, Claimed::Acquired { attempt: 1 });
    // A store that asks for a confirmation does not grant the claim.
    let confirming = store(connect(primary.server.address()).await, 1);
    let error = confirming.claim(&self::claim()).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "only 0 replicas of Redis confirmed the write"
    );

    primary.server.kill();
    drop(proxy);
    let after = store(promote(&replica).await, 0);
    assert_eq!(after.renew(&claim).await.unwrap(), Fenced::Gone);
    // The request may run twice, and the first result counts.
    let second = Claim {
        owner: Owner::random(&Rng::thread()),
        ..claim
    };
    let granted = after.claim(&second).await.unwrap();
    assert_eq!(granted, Claimed::Acquired { attempt: 1 });
    let late = after.finish(&claim, Stored::Record("late".into())).await;
    assert_eq!(late.unwrap(), Fenced::Superseded);
}

/// Ends the machine of the primary while clients claim keys. Its data needs 5 ms to the replica.
/// Returns the numbers of granted and of lost claims.
async fn lost_claims(replicas: u32) -> (usize, usize) {
    let mut primary = redis(&[]).await;
    let proxy = Proxy::new(primary.server.address()).await;
    let replica = replica_of(proxy.address().port()).await;
    proxy.delay(Duration::from_millis(5));
    confirming(connect(primary.server.address()).await).await;
    let granted = Arc::new(Mutex::new(Vec::new()));
    let mut clients = JoinSet::new();
    for _ in 0..16 {
        let store = store(connect(primary.server.address()).await, replicas);
        let granted = Arc::clone(&granted);
        clients.spawn(async move {
            loop {
                let claim = claim();
                match store.claim(&claim).await {
                    Ok(_) => granted.lock().unwrap().push(claim),
                    Err(_) => return,
                }
            }
        });
    }
    sleep(Duration::from_millis(300)).await;
    proxy.cut();
    primary.server.kill();
    drop(proxy);
    clients.join_all().await;
    let store = store(promote(&replica).await, 0);
    let granted = std::mem::take(&mut *granted.lock().unwrap());
    let mut lost = 0;
    for claim in &granted {
        lost += usize::from(store.renew(claim).await.unwrap() == Fenced::Gone);
    }
    (granted.len(), lost)
}

/// `MAINSTAY_ROUNDS` sets the number of failovers.
#[tokio::test(flavor = "multi_thread")]
async fn confirmed_claims_survive_a_failover() {
    let rounds = rounds(1);
    for replicas in [0, 1] {
        let (mut granted, mut lost) = (0, 0);
        for _ in 0..rounds {
            let found = lost_claims(replicas).await;
            (granted, lost) = (granted + found.0, lost + found.1);
        }
        println!(
            "{rounds} failovers, {replicas} replicas confirm: {lost} of {granted} claims lost"
        );
        assert!(granted > 0);
        assert!(replicas == 0 || lost == 0);
    }
}

/// Connects to a cluster, whose nodes may still be agreeing on the slots.
async fn join(client: &ClusterClient) -> ClusterConnection {
    loop {
        match client.get_async_connection().await {
            Ok(connection) => return connection,
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_grants_each_key_once() {
    let settings = ["--cluster-enabled", "yes", "--cluster-node-timeout", "2000"];
    let mut nodes = Vec::new();
    for _ in 0..3 {
        let node = redis(&settings).await;
        nodes.push(node);
    }
    let client = program("redis-cli", &[]);
    let addresses = nodes.iter().map(|node| node.server.address().to_string());
    let addresses: Vec<_> = addresses.collect();
    Command::new(client)
        .args(["--cluster", "create", "--cluster-yes"])
        .args(&addresses)
        .run();
    let urls = addresses
        .iter()
        .map(|address| format!("redis://{address}/"));
    let client = ClusterClient::new(urls).unwrap();
    let connection = join(&client).await;
    // `WAIT` reaches the node of the key, which has no replica.
    let confirming = RedisStore::new(connection.clone(), RedisConfig::default().replicas(1));
    let error = confirming.claim(&claim()).await.unwrap_err();
    assert_matches!(error, Error::Unconfirmed { replicas: 0 });
    let store = Arc::new(RedisStore::new(connection, RedisConfig::default()));
    assert_eq!(store.eviction_policy().await.unwrap(), None);
    let contest = Contest {
        clients: 8,
        keys: 200,
    };
    let won = contest.each_key_is_won_once(&[store]).await;
    assert_eq!(won.claims, 200);
}

#[tokio::test]
async fn redis_cluster_serves_a_store_and_own_commands() -> redis::RedisResult<()> {
    fn has_auto_traits(_: &(impl Send + Sync + Unpin)) {}

    let node = redis(&["--cluster-enabled", "yes", "--appendonly", "no"]).await;
    let slots: Vec<_> = (0..16384).map(|slot| slot.to_string()).collect();
    tell(&node, &format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
    eventually(async || tell(&node, "CLUSTER INFO").await.contains("state:ok")).await;
    let client = ClusterClient::builder([format!("redis://{}/", node.server.address())])
        .connection_timeout(Duration::from_secs(60))
        .build()?;

    let mut connection = RedisCluster::open(client).await?;

    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    has_auto_traits(&store);
    let granted = store.claim(&claim()).await.unwrap();
    assert_eq!(granted, Claimed::Acquired { attempt: 1 });
    assert_eq!(store.eviction_policy().await.unwrap(), None);
    let mut own = redis::pipe();
    let counts = own.incr("own", 1).incr("own", 1);
    assert_eq!(
        counts.query_async::<[u8; 2]>(&mut connection).await?,
        [1, 2]
    );
    Ok(())
}

/// Returns how often a server has run a command.
async fn calls(server: &Engine, command: &str) -> u32 {
    let stats = tell(server, "INFO commandstats").await;
    let calls = stats.split_once(&format!("cmdstat_{command}:calls="));
    calls.map_or(0, |(_, rest)| {
        rest.split(',').next().unwrap().parse().unwrap()
    })
}

/// Sends a request until it is confirmed, because the replica of a busy machine may be late.
async fn confirmed<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> T {
    for _ in 0..20 {
        match request().await {
            Err(Error::Unconfirmed { .. }) => {}
            response => return response.unwrap(),
        }
    }
    panic!("the replica confirms nothing");
}

/// Claims 500 keys at once. Each caller must get the reply to its own request.
async fn claim_at_once(store: &RedisStore<impl Connection>) {
    let mut clients = JoinSet::new();
    for client in 0..500 {
        let (store, claim) = (store.clone(), claim());
        clients.spawn(async move {
            let granted = confirmed(|| store.claim(&claim)).await;
            assert_eq!(granted, Claimed::Acquired { attempt: 1 });
            let result = Stored::Record(client.to_string().into());
            confirmed(|| store.finish(&claim, result.clone())).await;
            assert_eq!(
                confirmed(|| store.claim(&claim)).await,
                Claimed::Done(result)
            );
        });
    }
    clients.join_all().await;
}

#[tokio::test]
async fn one_wait_confirms_many_writes() {
    let primary = redis(&["--appendonly", "no"]).await;
    let proxy = Proxy::new(primary.server.address()).await;
    let _replica = replica_of(proxy.address().port()).await;
    proxy.delay(Duration::from_millis(5));
    let store = confirming(connect(primary.server.address()).await).await;
    tell(&primary, "CONFIG RESETSTAT").await;
    tell(&primary, "SCRIPT FLUSH").await;
    claim_at_once(&store).await;
    let waits = calls(&primary, "wait").await;
    assert!((3..100).contains(&waits), "{waits} for 1500 requests");
}

#[tokio::test]
async fn cancelled_writes_are_not_sent() {
    let primary = redis(&["--appendonly", "no"]).await;
    let store = store(connect(primary.server.address()).await, 1);
    // No replica confirms this claim, so it keeps the others waiting.
    let first = claim();
    let mut blocking = std::pin::pin!(store.claim(&first));
    primary.server.pause();
    timeout(Duration::from_millis(10), &mut blocking)
        .await
        .unwrap_err();
    let claims: Vec<_> = (0..4097).map(|_| claim()).collect();
    let mut waiting: Vec<_> = claims
        .iter()
        .map(|claim| Box::pin(store.claim(claim)))
        .collect();
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    let mut polled: Vec<_> = waiting
        .iter_mut()
        .map(|claim| claim.as_mut().poll(&mut cx))
        .collect();
    let last = polled.pop().unwrap();
    assert_matches!(last, std::task::Poll::Ready(Err(Error::Overloaded)));
    assert!(polled.iter().all(std::task::Poll::is_pending));
    drop(waiting);
    primary.server.resume();
    assert_matches!(blocking.await, Err(Error::Unconfirmed { replicas: 0 }));
    // A release needs no replica.
    assert_eq!(store.release(&first).await.unwrap(), Fenced::Applied);
    assert_eq!(tell(&primary, "DBSIZE").await, "0");
}

/// Starts a cluster of two primaries with a replica each: the nodes 0 and 1, then their replicas.
async fn replicated_cluster() -> Vec<Engine> {
    let mut nodes = Vec::new();
    for _ in 0..4 {
        let settings = ["--cluster-enabled", "yes", "--appendonly", "no"];
        nodes.push(redis(&settings).await);
    }
    for (node, slots) in nodes.iter().zip([0..8192, 8192..16384]) {
        let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
        tell(node, &format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
    }
    for (at, node) in nodes.iter().enumerate() {
        tell(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1)).await;
        for other in &nodes[..at] {
            let port = other.server.address().port();
            tell(node, &format!("CLUSTER MEET 127.0.0.1 {port}")).await;
        }
    }
    for (primary, replica) in nodes.iter().zip(&nodes[2..]) {
        let follow = format!("CLUSTER REPLICATE {}", tell(primary, "CLUSTER MYID").await);
        eventually(async || tell(replica, &follow).await == "OK").await;
    }
    for node in &nodes {
        eventually(async || tell(node, "CLUSTER INFO").await.contains("state:ok")).await;
    }
    for primary in &nodes[..2] {
        eventually(async || {
            tell(primary, "INFO replication")
                .await
                .contains("state=online")
        })
        .await;
    }
    nodes
}

/// With the user of the page.
#[tokio::test]
async fn cluster_confirms_the_writes_of_each_node_together() {
    let nodes = replicated_cluster().await;
    let page = include_str!("../README.md").lines();
    for rule in page.filter(|line| line.starts_with("ACL ")) {
        for node in &nodes {
            assert_eq!(tell(node, rule).await, "OK");
        }
    }
    let url = format!("redis://billing:password@{}/", nodes[0].server.address());
    let connection = ClusterClient::new([url])
        .unwrap()
        .get_async_connection()
        .await;
    let store = confirming(connection.unwrap()).await;
    // Both nodes, because the keys are random.
    for _ in 0..20 {
        eventually(async || store.claim(&claim()).await.is_ok()).await;
    }
    let before = calls(&nodes[0], "wait").await;
    claim_at_once(&store).await;
    let waits = calls(&nodes[0], "wait").await - before;
    assert!((3..150).contains(&waits), "{waits} for about 750 requests");

    // Slots move to the other node, so that batches have keys of both.
    let target = tell(&nodes[1], "CLUSTER MYID").await;
    tell(&nodes[0], "FLUSHALL").await;
    for node in [&nodes[1], &nodes[0]] {
        let mut moves = redis::pipe();
        for slot in 100..600 {
            moves
                .cmd("CLUSTER")
                .arg("SETSLOT")
                .arg(slot)
                .arg("NODE")
                .arg(&target);
        }
        let mut admin = connect(node.server.address()).await;
        moves.exec_async(&mut admin).await.unwrap();
    }
    claim_at_once(&store).await;
}

/// Returns a claim whose key has this hash tag, which decides its slot.
fn tagged_claim(tag: u8) -> Claim {
    let mut key = [b'-'; 32];
    key[..3].copy_from_slice(&[b'{', tag, b'}']);
    Claim {
        key: StoreKey::from_bytes(key),
        ..claim()
    }
}

/// The slot of [`finished_key`].
const FINISHED_SLOT: u16 = 3300;

/// Stores a result on the first node. Returns the claim of a duplicate, and that result.
async fn finished_key(store: &RedisStore<impl Connection>) -> (Claim, Stored) {
    let first = tagged_claim(b'b');
    let result = Stored::Record("paid".into());
    confirmed(|| store.claim(&first)).await;
    confirmed(|| store.finish(&first, result.clone())).await;
    let owner = Owner::random(&Rng::thread());
    (Claim { owner, ..first }, result)
}

/// Moves slots from the first node to the second, but none of their keys.
struct Resharding<'a> {
    source: &'a Engine,
    target: &'a Engine,
    source_id: String,
    target_id: String,
}

impl<'a> Resharding<'a> {
    async fn new(nodes: &'a [Engine]) -> Self {
        Self {
            source: &nodes[0],
            target: &nodes[1],
            source_id: tell(&nodes[0], "CLUSTER MYID").await,
            target_id: tell(&nodes[1], "CLUSTER MYID").await,
        }
    }

    async fn begin_move(&self, slot: u16) {
        set_slot(self.target, slot, "IMPORTING", &self.source_id).await;
        set_slot(self.source, slot, "MIGRATING", &self.target_id).await;
    }

    async fn end_move(&self, slot: u16) {
        set_slot(self.target, slot, "NODE", &self.target_id).await;
        set_slot(self.source, slot, "NODE", &self.target_id).await;
    }
}

async fn set_slot(node: &Engine, slot: u16, state: &str, id: &str) {
    let reply = tell(node, &format!("CLUSTER SETSLOT {slot} {state} {id}")).await;
    assert_eq!(reply, "OK");
}

/// One write of a batch is redirected. The batch reaches the new node only when the slot of its
/// other write is moving too, and that key is still on the old node.
#[tokio::test]
async fn redirected_batch_does_not_grant_a_finished_key_again() {
    let nodes = replicated_cluster().await;
    let (source, target) = (&nodes[0], &nodes[1]);
    let proxy = Proxy::new(target.server.address()).await;
    let name = |port| NodeAddress::new("127.0.0.1", port);
    let via_proxy = (
        name(target.server.address().port()),
        name(proxy.address().port()),
    );
    let client = ClusterClient::builder([format!("redis://{}/", source.server.address())])
        .node_address_map([via_proxy].into())
        .connection_timeout(Duration::from_secs(60));
    let store = confirming(RedisCluster::open(client.build().unwrap()).await.unwrap()).await;
    let (duplicate, result) = finished_key(&store).await;
    let (new, new_slot) = (tagged_claim(b'f'), 3168);

    let resharding = Resharding::new(&nodes).await;
    resharding.begin_move(new_slot).await;
    proxy.freeze();
    let next_move = async {
        eventually(async || tell(source, "INFO errorstats").await.contains("ASK")).await;
        resharding.end_move(new_slot).await;
        resharding.begin_move(FINISHED_SLOT).await;
        proxy.heal();
    };
    let batch = async {
        tokio::join!(
            biased;
            confirmed(|| store.claim(&duplicate)),
            confirmed(|| store.claim(&new)),
        )
    };
    let (responses, ()) = tokio::join!(batch, next_move);
    let expected = (Claimed::Done(result), Claimed::Acquired { attempt: 1 });
    assert_eq!(responses, expected);
}

/// The client sends `ASKING` as a request of its own, so it can admit any request to that node.
#[tokio::test]
async fn stray_asking_does_not_grant_a_finished_key_again() {
    let nodes = replicated_cluster().await;
    let resharding = Resharding::new(&nodes).await;
    let url = format!("redis://{}/", nodes[0].server.address());
    let mut connection = join(&ClusterClient::new([url]).unwrap()).await;
    let store = confirming(connection.clone()).await;
    let (duplicate, result) = finished_key(&store).await;

    // The store routes the batches of a node by its first slot. Only the client learns that this
    // slot has moved, because the key `06S` is in it.
    resharding.begin_move(0).await;
    resharding.end_move(0).await;
    let mut read = redis::cmd("GET");
    read.arg("06S").exec_async(&mut connection).await.unwrap();
    let target = RoutingInfo::SingleNode(SingleNodeRoutingInfo::ByAddress {
        host: "127.0.0.1".to_owned(),
        port: nodes[1].server.address().port(),
    });
    resharding.begin_move(FINISHED_SLOT).await;
    let asking = connection.route_command(redis::cmd("ASKING"), target);
    asking.await.unwrap();

    let response = confirmed(|| store.claim(&duplicate)).await;
    assert_eq!(response, Claimed::Done(result));
}
