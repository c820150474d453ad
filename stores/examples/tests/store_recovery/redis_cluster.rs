//! Keys, leases and a shared limit in a Redis Cluster, through a planned failover of each shard.
//!
//! The client reads from replicas, so an old primary does not redirect its scripts. Each use has
//! its own connection, so no use finds the new primary through another.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mainstay::coordination::NodeId;
use mainstay_redis::{RedisCluster, RedisConfig, RedisStore};
use mainstay_store_tests::comeback::{Part, Report, SetUp, Situation, until, until_ok};
use mainstay_store_tests::{Engine, Route};
use redis::cluster::{ClusterClient, NodeAddress};
use redis::cluster_read_routing::RandomReplicaStrategy;
use redis::{RedisResult, Value};
use tokio::time::sleep;

use crate::redis::{election, shared_limit};
use crate::store_uses;

/// The error with which an old primary rejects requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// With `replicas`, only `WAIT` fails after a script that writes nothing.
    Wait,
    /// Valkey 9.1 rejects the write of a script in this way. Redis does so on a writable replica.
    NonLocalKey,
}

pub(crate) async fn run(scenario: &Situation, rejected: Rejected) -> Report {
    let (replicas, read_only) = match rejected {
        Rejected::Wait => (1, "yes"),
        Rejected::NonLocalKey => (0, "no"),
    };
    let password = if scenario.has_password { "secret" } else { "" };
    let nodes = start_cluster(password, read_only).await;
    let mut routes = vec![Route::new(nodes[0].address(), scenario.distance).await];
    for node in &nodes[1..] {
        routes.push(routes[0].sibling(node.address()).await);
    }
    let client = client(&nodes, &routes);
    let open = async || until_ok(async || RedisCluster::open(client.clone()).await).await;
    let config = RedisConfig::default().replicas(replicas);
    let keys = RedisStore::new(open().await, config.clone());
    let limits = RedisStore::new(open().await, config.clone());
    let elections = [
        election(open().await, config.clone().node(NodeId(1))),
        election(open().await, config.node(NodeId(2))),
    ];
    let key_operations = Arc::default();
    let set_up = SetUp {
        parts: vec![
            store_uses::keys(keys, &key_operations),
            Part::leases(elections.clone()),
            shared_limit(limits, scenario),
        ],
        route: &routes[0],
        key_operations: &key_operations,
        places: None,
    };
    let fault = async {
        for (primary, replica) in nodes.iter().zip(&nodes[2..]) {
            replica.until("CLUSTER FAILOVER", "ok").await;
            primary.until("ROLE", "\"connected\"").await;
        }
        sleep(scenario.length).await;
        // A deployment then stops the leader, so the follower must have found the new primary too.
        if let Some(leader) = elections.iter().find(|election| election.is_leader()) {
            leader.shutdown(Duration::from_secs(1)).await;
        }
    };
    set_up.endure(scenario, fault).await
}

/// Returns the client of the crate's page, which also reads from replicas.
fn client(nodes: &[Node], routes: &[Route]) -> ClusterClient {
    let name = |address: SocketAddr| NodeAddress::new("127.0.0.1", address.port());
    let servers = nodes.iter().map(|node| name(node.address()));
    let routes = routes.iter().map(|route| name(route.address()));
    ClusterClient::builder(nodes.iter().map(|node| node.url.as_str()))
        .node_address_map(servers.zip(routes).collect::<HashMap<_, _>>())
        .response_timeout(Duration::from_secs(2))
        .read_routing_strategy(RandomReplicaStrategy)
        .build()
        .unwrap()
}

/// Returns two primaries, and then their replicas.
async fn start_cluster(password: &str, read_only: &str) -> Vec<Node> {
    let mut nodes = Vec::<Node>::new();
    for (epoch, slots) in (1..).zip([0..8192, 8192..16384, 0..0, 0..0]) {
        let node = Node::start(password, read_only).await;
        let slots: Vec<_> = slots.map(|slot: u16| slot.to_string()).collect();
        if !slots.is_empty() {
            let add = format!("CLUSTER ADDSLOTS {}", slots.join(" "));
            node.until(&add, "ok").await;
        }
        let set_epoch = format!("CLUSTER SET-CONFIG-EPOCH {epoch}");
        node.until(&set_epoch, "ok").await;
        for other in &nodes {
            let meet = format!("CLUSTER MEET 127.0.0.1 {}", other.address().port());
            node.until(&meet, "ok").await;
        }
        nodes.push(node);
    }
    for (primary, replica) in nodes.iter().zip(&nodes[2..]) {
        let id = primary.send("CLUSTER MYID").await.unwrap();
        let id: String = redis::from_redis_value(id).unwrap();
        let follow = format!("CLUSTER REPLICATE {id}");
        replica.until(&follow, "ok").await;
    }
    for node in &nodes {
        node.until("CLUSTER INFO", "cluster_state:ok").await;
        for replica in &nodes[2..] {
            let port = format!("int({})", replica.address().port());
            node.until("CLUSTER SLOTS", &port).await;
        }
    }
    nodes
}

struct Node {
    engine: Engine,
    url: String,
}

impl Node {
    async fn start(password: &str, read_only: &str) -> Self {
        // `CLUSTER SLOTS` lists a replica only after its first ping.
        let always = "--cluster-enabled yes --appendonly no --repl-ping-replica-period 1";
        let mut settings: Vec<_> = always.split(' ').collect();
        settings.extend(["--requirepass", password, "--masterauth", password]);
        settings.extend(["--replica-read-only", read_only]);
        let engine = mainstay_store_tests::redis(&settings).await;
        let url = crate::redis::url(engine.server.address(), password);
        Self { engine, url }
    }

    fn address(&self) -> SocketAddr {
        self.engine.server.address()
    }

    async fn send(&self, command: &str) -> RedisResult<Value> {
        let client = redis::Client::open(self.url.as_str())?;
        let mut connection = client.get_multiplexed_async_connection().await?;
        let mut words = redis::Cmd::new();
        words.arg(command.split(' ').collect::<Vec<_>>());
        words.query_async(&mut connection).await
    }

    /// Sends a command until it succeeds with a reply that contains `wanted`.
    async fn until(&self, command: &str, wanted: &str) {
        let is_wanted = |reply: Value| format!("{reply:?}").contains(wanted);
        until(async || self.send(command).await.is_ok_and(is_wanted)).await;
    }
}
