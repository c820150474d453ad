//! Under steady load, keys, leases and shared limits serve again after a fault, without a restart.
//!
//! Each server has the README's user. Its replies take 50 ms, and connecting takes half a second.

#[path = "outages/batches.rs"]
mod batches;
#[expect(dead_code, reason = "these tests need no confirming store")]
mod primary;
#[path = "outages/redis_cluster.rs"]
mod redis_cluster;
#[path = "outages/remedies.rs"]
mod remedies;
mod support;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mainstay::coordination::LeaseStore as _;
use mainstay::idempotency::Store as _;
use mainstay::rate::RateStore as _;
use mainstay_redis::{Connection, RedisConfig, RedisConnection, RedisLease, RedisStore};
use mainstay_store_tests::{Engine, Proxy, redis, sentinel};
use redis::cluster::{ClusterClient, ClusterClientBuilder, NodeAddress};
use redis::cluster_async::ClusterConnection;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use primary::{claim, eventually, replica_of, tell};

const SECOND: Duration = Duration::from_secs(1);

/// The network route from a client to a server.
struct Way {
    proxy: Proxy,
    /// The number of connections that clients have opened.
    opened: Arc<AtomicU64>,
    _logins: JoinSet<()>,
}

impl Way {
    async fn to(server: &Engine) -> Self {
        let page = include_str!("../README.md").lines();
        for rule in page.filter(|line| line.starts_with("ACL ")) {
            // A Sentinel has other commands, and Redis 6 has no rights for subcommands.
            tell(server, rule).await;
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy::new(listener.local_addr().unwrap()).await;
        proxy.delay(SECOND / 20);
        let server = server.server.address();
        let opened = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&opened);
        let mut logins = JoinSet::new();
        logins.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                counter.fetch_add(1, Relaxed);
                tokio::spawn(forward_late(client, server));
            }
        });
        Self {
            proxy,
            opened,
            _logins: logins,
        }
    }
}

async fn forward_late(mut client: TcpStream, server: SocketAddr) -> std::io::Result<(u64, u64)> {
    sleep(SECOND * 9 / 20).await;
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await
}

fn url(address: SocketAddr) -> String {
    format!("redis://billing:password@{address}/")
}

/// Sends requests for 30 new keys, a limit and a lease. Returns the number that failed in a second.
async fn failures(store: &RedisStore<impl Connection>, connection: &impl Connection) -> usize {
    let mut requests = JoinSet::new();
    for _ in 0..30 {
        let store = store.clone();
        requests.spawn(timeout(SECOND, async move {
            store.claim(&claim()).await.is_ok()
        }));
    }
    let name = rand::random::<u64>().to_string();
    let mut lease = RedisLease::new(&name, connection.clone(), RedisConfig::default()).unwrap();
    let limits = store.clone();
    requests.spawn(timeout(SECOND, async move {
        limits.charge(&name, &mut [], Duration::ZERO).await.is_ok()
    }));
    let is_leased = lease.acquire(None).await.is_ok();
    let results = requests.join_all().await.into_iter();
    results.filter(|result| *result != Ok(true)).count() + usize::from(!is_leased)
}

/// Keeps the load up during `fault`, and checks that keys, limits and leases work again afterwards.
async fn recovers(name: &str, connection: impl Connection, fault: impl Future<Output = ()>) {
    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    let round = async || {
        let (failures, ()) = tokio::join!(failures(&store, &connection), sleep(SECOND / 4));
        failures
    };
    let served = async || {
        let mut good_rounds = 0;
        while good_rounds < 3 {
            good_rounds = if round().await == 0 {
                good_rounds + 1
            } else {
                0
            };
        }
    };
    timeout(SECOND * 60, served()).await.expect(name);
    let load = async {
        loop {
            round().await;
        }
    };
    tokio::select! {
        () = fault => {}
        () = load => {}
    }
    // The three good rounds take a second. The usual run shares its machine with other tests.
    let is_thorough = std::env::var_os("MAINSTAY_THOROUGH").is_some();
    let limit = SECOND * if is_thorough { 11 } else { 40 };
    let ended = Instant::now();
    timeout(limit, served()).await.expect(name);
    println!("{name}: served after {:.1?}", ended.elapsed());
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Hang,
    BlackHole,
    SlowReplies,
    Crash,
}

impl Fault {
    async fn hit(self, server: &mut Engine, way: &Way) {
        match self {
            Self::Hang => {
                server.server.pause();
                sleep(SECOND * 4).await;
                server.server.resume();
            }
            Self::BlackHole => way.proxy.silence(),
            Self::SlowReplies => {
                way.proxy.delay(SECOND * 2);
                sleep(SECOND * 4).await;
                way.proxy.delay(SECOND / 20);
            }
            Self::Crash => {
                server.server.kill();
                sleep(SECOND).await;
                server.server.restart().await;
                // The server has forgotten the user.
                Way::to(server).await;
            }
        }
    }
}

const FAULTS: [Fault; 4] = [
    Fault::Hang,
    Fault::BlackHole,
    Fault::SlowReplies,
    Fault::Crash,
];

#[tokio::test]
async fn single_server_recovers_from_each_fault() {
    let run = async |fault: Fault| {
        let mut server = redis(&["--appendonly", "no"]).await;
        let way = Way::to(&server).await;
        let connection = RedisConnection::open(url(way.proxy.address())).await;
        let name = format!("one server, {fault:?}");
        recovers(&name, connection.unwrap(), fault.hit(&mut server, &way)).await;
    };
    let [first, second, third, fourth] = FAULTS.map(|fault| Box::pin(run(fault)));
    tokio::join!(first, second, third, fourth);
}

#[tokio::test]
async fn failover_is_followed_through_a_silent_sentinel() {
    let old = redis(&[]).await;
    let port = old.server.address().port();
    let new = replica_of(port).await;
    let watcher = sentinel(port).await;
    let replicas = async || tell(&watcher, "SENTINEL replicas keys").await;
    eventually(async || replicas().await.contains("\"ok\"")).await;
    let way = Way::to(&watcher).await;
    let sentinels = [format!("redis://{}/", way.proxy.address())];
    let connection = RedisConnection::sentinel(sentinels, "redis://keys/").await;
    let fault = async {
        way.proxy.silence();
        old.server.pause();
        promoted(&new).await;
    };
    recovers("Sentinel", connection.unwrap(), fault).await;
}

async fn promoted(replica: &Engine) {
    eventually(async || tell(replica, "ROLE").await.contains("\"master\"")).await;
}

/// Three primaries, and a replica of the first.
struct Cluster {
    nodes: Vec<Engine>,
    ways: Vec<Way>,
}

impl Cluster {
    /// The cluster replaces no primary by itself, so a test decides when that happens.
    async fn start() -> Self {
        let settings = "--cluster-enabled yes --appendonly no --repl-ping-replica-period 1 \
            --cluster-node-timeout 5000 --cluster-replica-no-failover yes \
            --cluster-require-full-coverage no";
        let settings: Vec<_> = settings.split(' ').collect();
        let (mut nodes, mut ways) = (Vec::<Engine>::new(), Vec::new());
        for (epoch, slots) in (1..).zip([0..5461, 5461..10923, 10923..16384, 0..0]) {
            let node = redis(&settings).await;
            let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
            tell(&node, &format!("CLUSTER ADDSLOTS {}", slots.join(" "))).await;
            tell(&node, &format!("CLUSTER SET-CONFIG-EPOCH {epoch}")).await;
            for other in &nodes {
                let port = other.server.address().port();
                tell(&node, &format!("CLUSTER MEET 127.0.0.1 {port}")).await;
            }
            ways.push(Way::to(&node).await);
            nodes.push(node);
        }
        let primary = tell(&nodes[0], "CLUSTER MYID").await;
        let follow = format!("CLUSTER REPLICATE {primary}");
        eventually(async || tell(&nodes[3], &follow).await == "OK").await;
        for node in &nodes {
            let has_slots = async || tell(node, "CLUSTER INFO").await.contains("slots_ok:16384");
            eventually(has_slots).await;
        }
        Self { nodes, ways }
    }

    /// Returns a client that lists the first `listed` nodes.
    fn client(&self, listed: usize) -> ClusterClientBuilder {
        let name = |address: SocketAddr| NodeAddress::new("127.0.0.1", address.port());
        let servers = self.nodes.iter().map(|node| node.server.address());
        let proxies = self.ways.iter().map(|way| name(way.proxy.address()));
        let ways: HashMap<_, _> = servers.clone().map(name).zip(proxies).collect();
        ClusterClient::builder(servers.take(listed).map(url)).node_address_map(ways)
    }

    /// Returns the ids of the connections that the README's user has to a node.
    async fn logins(&self, node: usize) -> Vec<String> {
        let stats = tell(&self.nodes[node], "CLIENT LIST").await;
        let clients = stats.lines().filter(|line| line.contains("user=billing"));
        clients
            .map(|line| line.split(' ').next().unwrap().to_owned())
            .collect()
    }

    /// Returns a plain connection through the first `listed` nodes.
    async fn connect(&self, listed: usize) -> ClusterConnection {
        let client = self.client(listed).response_timeout(SECOND * 2);
        let client = client.build().unwrap();
        for _ in 0..20 {
            if let Ok(connection) = client.get_async_connection().await {
                return connection;
            }
        }
        panic!("no connection to the cluster");
    }
}

/// The client has its default settings, so it has no time limit for responses.
#[tokio::test]
async fn cluster_recovers_from_each_fault() {
    let run = async |fault: Option<Fault>| {
        let mut cluster = Cluster::start().await;
        let connection = redis_cluster::open(cluster.client(3)).await;
        if let Some(fault) = fault {
            let hit = fault.hit(&mut cluster.nodes[1], &cluster.ways[1]);
            recovers(&format!("cluster, {fault:?}"), connection, hit).await;
        } else {
            let silence = async { cluster.ways.iter().for_each(|way| way.proxy.silence()) };
            recovers("cluster, all connections silent", connection, silence).await;
        }
    };
    let [first, second, third, fourth] = FAULTS.map(|fault| Box::pin(run(Some(fault))));
    tokio::join!(first, second, third, fourth, Box::pin(run(None)));
}

/// The store causes a redirect. That needs a `response_timeout`, because the client may ask the old
/// primary for the slots. The module `redis_cluster` has the case without one.
#[tokio::test]
async fn plain_cluster_follows_the_failover_of_a_silent_primary() {
    // The subscriber is global, because other tests reach the same event from their threads.
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();
    let run = async |listed| {
        let cluster = Cluster::start().await;
        let connection = cluster.connect(listed).await;
        let fault = async {
            let logins = async || cluster.logins(1).await;
            let before = logins().await;
            cluster.nodes[0].server.pause();
            sleep(SECOND * 7).await;
            assert_eq!(logins().await, before, "the healthy nodes were left alone");
            assert_eq!(
                tell(&cluster.nodes[3], "CLUSTER FAILOVER TAKEOVER").await,
                "OK"
            );
            promoted(&cluster.nodes[3]).await;
        };
        let name = format!("failover, {listed} listed");
        recovers(&name, connection, fault).await;
    };
    tokio::join!(run(3), run(1));
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(log.contains("only a `RedisCluster` can connect"), "{log}");
}

#[tokio::test]
async fn lease_sends_few_retries_to_a_server_that_fails() {
    let server = redis(&[]).await;
    let connection = support::connect(server.server.address()).await;
    let mut lease = RedisLease::new("a", connection, RedisConfig::default()).unwrap();
    tell(&server, "ACL SETUSER default -evalsha").await;
    lease.acquire(None).await.unwrap_err();
    let errors = tell(&server, "INFO errorstats").await;
    let (_, count) = errors.split_once("NOPERM:count=").unwrap();
    let count: u32 = count.lines().next().unwrap().parse().unwrap();
    assert!(count <= 4, "{count}");
}
