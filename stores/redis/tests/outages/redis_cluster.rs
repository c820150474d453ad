//! A `RedisCluster` recovers with every version of the driver.
//!
//! All keys are on the first primary, which gets the fault. Each user has its own `RedisCluster`
//! unless a case shares one, so no user recovers through the check of another.

use std::sync::atomic::Ordering::Relaxed;

use mainstay::coordination::LeaseStore as _;
use mainstay::idempotency::Store as _;
use mainstay::rate::{Rate, RateLayer, Sharing};
use mainstay_redis::{RedisCluster, RedisConfig, RedisLease, RedisStore};
use redis::cluster::ClusterClientBuilder;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};
use tower::util::BoxCloneService;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::primary::{claim, eventually, tell};
use crate::{Cluster, SECOND, promoted};

/// The cases run together, because they mostly wait.
#[tokio::test]
async fn every_user_recovers_from_a_silent_node() {
    tokio::join!(
        Box::pin(dropped_connection()),
        Box::pin(dropped_behind_a_load_balancer()),
        Box::pin(frozen_primary()),
        Box::pin(unreachable_primary()),
    );
}

/// A firewall drops the open connections to a healthy primary.
async fn dropped_connection() {
    let cluster = Cluster::start().await;
    let mut users = each_kind("dropped connection", || readme(&cluster)).await;
    let confirming = RedisStore::new(open(readme(&cluster)).await, config().replicas(1));
    users.push(User::new("dropped, replicas", Kind::Keys(confirming)));
    let shared = open(readme(&cluster)).await;
    let users = serve(users).join_all().await;

    cluster.ways[0].proxy.silence();
    let users = serve(users);
    // A lease on its own thread finds the fault, and its runtime then ends.
    let lease = User::new("dropped, own thread", Kind::lease(shared.clone()));
    let own_thread = spawn_blocking(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().unwrap();
        runtime.block_on(lease.until_served());
    });
    own_thread.await.unwrap();
    let keys = User::new("dropped, after that thread", Kind::keys(shared));
    keys.until_served().await;
    users.join_all().await;
}

/// The same, but the nodes announce no host, so only the client can reach them.
async fn dropped_behind_a_load_balancer() {
    let cluster = Cluster::start().await;
    for node in &cluster.nodes {
        // Redis 6 lacks this setting.
        let setting = "cluster-preferred-endpoint-type unknown-endpoint";
        tell(node, &format!("CONFIG SET {setting}")).await;
    }
    let users = each_kind("no announced host", || readme(&cluster)).await;
    let users = serve(users).join_all().await;

    cluster.ways[0].proxy.silence();
    serve(users).join_all().await;
}

/// A primary freezes, and its replica takes over. Some users send their first request only then.
async fn frozen_primary() {
    let cluster = Cluster::start().await;
    let (mut users, mut early, untimed, patient, one_listed) = tokio::join!(
        each_kind("frozen primary", || readme(&cluster)),
        each_kind("early failover", || readme(&cluster)),
        open(cluster.client(3)),
        open(readme(&cluster).connection_timeout(SECOND * 5)),
        open(cluster.client(1).response_timeout(SECOND * 2)),
    );
    connect_to_other_primaries(one_listed.clone()).await;
    users.push(User::new("frozen, no timeout", Kind::keys(untimed)));
    early.push(User::new("early, long timeout", Kind::keys(patient)));
    users.push(User::new("frozen, one listed", Kind::keys(one_listed)));
    let users = serve(users).join_all().await;

    cluster.nodes[0].server.pause();
    let users = serve(users);
    sleep(SECOND * 4).await;
    let taken_over = tell(&cluster.nodes[3], "CLUSTER FAILOVER TAKEOVER").await;
    assert_eq!(taken_over, "OK");
    promoted(&cluster.nodes[3]).await;
    tokio::join!(users.join_all(), serve(early).join_all());
}

/// Many leases share a connection, and a new one would not reach their primary either.
async fn unreachable_primary() {
    let cluster = Cluster::start().await;
    let shared = open(readme(&cluster)).await;
    let lease = |_| User::new("unreachable primary", Kind::lease(shared.clone()));
    let leases = serve((0..10).map(lease).collect()).join_all().await;
    let healthy = &cluster.ways[1].opened;
    let old_logins = cluster.logins(1).await;
    let started = Instant::now();
    healthy.store(0, Relaxed);
    // Attempts are 2 s apart. On a busy machine, the client can connect twice in one attempt.
    let assert_few_attempts = || {
        let (opened, seconds) = (healthy.load(Relaxed), started.elapsed().as_secs());
        assert!(opened <= seconds + 2, "{opened} connections in {seconds} s");
    };

    cluster.ways[0].proxy.freeze();
    let leases = serve(leases);
    eventually(async || healthy.load(Relaxed) >= 2).await;
    let logins = cluster.logins(1).await;
    assert_few_attempts();
    let is_kept = old_logins.iter().any(|old| logins.contains(old));
    assert!(
        is_kept,
        "the old connection stays until a new one is better"
    );

    cluster.ways[0].proxy.silence();
    cluster.ways[0].proxy.heal();
    leases.join_all().await;
    assert_few_attempts();
}

/// Returns the client of the README.
fn readme(cluster: &Cluster) -> ClusterClientBuilder {
    cluster.client(3).response_timeout(SECOND * 2)
}

pub(crate) async fn open(client: ClusterClientBuilder) -> RedisCluster {
    let client = client.build().unwrap();
    for _ in 0..20 {
        if let Ok(connection) = RedisCluster::open(client.clone()).await {
            return connection;
        }
    }
    panic!("no connection to the cluster");
}

/// Reads a key of the second and of the third primary. On a busy machine, a new connection can lack
/// these nodes. The client then cannot recover if its only listed node hangs.
async fn connect_to_other_primaries(mut connection: RedisCluster) {
    for key in ["mainstay:{c}", "mainstay:{a}"] {
        let read = redis::Cmd::hget(key, "v");
        eventually(async || read.exec_async(&mut connection).await.is_ok()).await;
    }
}

/// The hash tag puts all keys into slot 3300.
fn config() -> RedisConfig {
    RedisConfig::default().prefix("mainstay:{b}")
}

async fn each_kind(case: &str, client: impl Fn() -> ClusterClientBuilder) -> Vec<User> {
    let (keys, lease, limit) = tokio::join!(open(client()), open(client()), open(client()));
    vec![
        User::new(format!("{case}, keys"), Kind::keys(keys)),
        User::new(format!("{case}, lease"), Kind::lease(lease)),
        User::new(format!("{case}, limit"), Kind::limit(limit)),
    ]
}

/// Lets each user send requests in the background until it is served.
fn serve(users: Vec<User>) -> JoinSet<User> {
    users.into_iter().map(User::until_served).collect()
}

struct User {
    name: String,
    kind: Kind,
}

impl User {
    fn new(name: impl Into<String>, kind: Kind) -> Self {
        let name = name.into();
        Self { name, kind }
    }

    /// Returns after three consecutive successes.
    async fn until_served(mut self) -> Self {
        let started = Instant::now();
        let mut successes = 0;
        while successes < 3 {
            assert!(started.elapsed() < SECOND * 90, "{}", self.name);
            let is_served = timeout(SECOND, self.kind.request()).await == Ok(true);
            successes = if is_served { successes + 1 } else { 0 };
            sleep(SECOND / 10).await;
        }
        println!("{}: served after {:.1?}", self.name, started.elapsed());
        self
    }
}

enum Kind {
    Keys(RedisStore<RedisCluster>),
    Lease(Box<RedisLease<RedisCluster>>),
    Limit(BoxCloneService<(), (), BoxError>),
}

impl Kind {
    fn keys(connection: RedisCluster) -> Self {
        Self::Keys(RedisStore::new(connection, config()))
    }

    fn lease(connection: RedisCluster) -> Self {
        let name = rand::random::<u64>().to_string();
        let lease = RedisLease::new(&name, connection, config());
        Self::Lease(Box::new(lease.unwrap()))
    }

    /// The share of this process is one call a second. So only Redis can admit ten at once.
    fn limit(connection: RedisCluster) -> Self {
        let store = RedisStore::new(connection, config());
        let sharing = Sharing::new(store, 1000).timeout(SECOND / 2);
        let layer = RateLayer::shared("api", Rate::per_second(1000), sharing).unwrap();
        let api = layer.layer(service_fn(async |()| Ok::<_, BoxError>(())));
        Self::Limit(BoxCloneService::new(api.map_err(BoxError::from)))
    }

    async fn request(&mut self) -> bool {
        match self {
            Self::Keys(store) => store.claim(&claim()).await.is_ok(),
            Self::Lease(lease) => lease.acquire(None).await.is_ok(),
            Self::Limit(api) => {
                let calls: JoinSet<_> = (0..10).map(|_| api.clone().oneshot(())).collect();
                calls.join_all().await.iter().all(Result::is_ok)
            }
        }
    }
}
