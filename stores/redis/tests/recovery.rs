//! Connections that recover without a restart: from failovers, rejected passwords and pauses.

mod primary;
mod support;

use std::error::Error as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mainstay::coordination::{AcquireError, LeaseStore as _, TimingConfig};
use mainstay::idempotency::{Claimed, Store as _};
use mainstay_redis::{Connection, RedisConfig, RedisConnection, RedisLease, RedisStore};
use mainstay_store_tests::{Engine, Proxy, redis, sentinel};
use tokio::time::{sleep, timeout};

use primary::{claim, confirming, eventually, replica_of, tell};
use support::connect;

fn store<C: Connection>(connection: C) -> RedisStore<C> {
    RedisStore::new(connection, RedisConfig::default())
}

async fn serves(store: &RedisStore<impl Connection>) {
    eventually(async || store.claim(&claim()).await.is_ok()).await;
}

/// The old primary keeps its connections open.
#[tokio::test]
async fn stores_leave_a_primary_that_became_a_replica() {
    let old = redis(&[]).await;
    let new = replica_of(old.server.address().port()).await;
    let name = Proxy::new(old.server.address()).await;
    let url = format!("redis://{}/", name.address());
    let own = store(RedisConnection::open(&*url).await.unwrap());
    let confirmed = confirming(RedisConnection::open(&*url).await.unwrap()).await;
    let manager = store(connect(name.address()).await);

    assert_eq!(tell(&old, "FAILOVER").await, "OK");
    eventually(async || tell(&new, "INFO replication").await.contains("role:master")).await;
    // The name changes later than the roles.
    own.claim(&claim()).await.unwrap_err();
    manager.claim(&claim()).await.unwrap_err();
    name.redirect(new.server.address());
    tokio::join!(serves(&own), serves(&confirmed), serves(&manager));
}

/// Returns a lease that waits for `replicas`, and that does not expire during a test.
fn lease<C: Connection>(connection: C, replicas: u32) -> RedisLease<C> {
    let timing = TimingConfig::default().ttl(Duration::from_secs(600));
    let config = RedisConfig::default().timing(timing).replicas(replicas);
    RedisLease::new("report", connection, config).unwrap()
}

async fn finds_leader(follower: &mut RedisLease<impl Connection>) {
    let is_taken = async || {
        matches!(
            follower.acquire(None).await,
            Err(AcquireError::Taken { .. })
        )
    };
    eventually(is_taken).await;
}

/// A request for a lock that is held writes nothing, so the replica rejects only its `WAIT`.
#[tokio::test]
async fn followers_leave_a_primary_that_became_a_replica() {
    let old = redis(&[]).await;
    let new = replica_of(old.server.address().port()).await;
    let name = Proxy::new(old.server.address()).await;
    let url = format!("redis://{}/", name.address());
    let mut leader = lease(connect(name.address()).await, 0);
    let mut own = lease(RedisConnection::open(url).await.unwrap(), 1);
    let mut manager = lease(connect(name.address()).await, 1);
    let first = leader.acquire(None).await.unwrap().token;
    tokio::join!(finds_leader(&mut own), finds_leader(&mut manager));

    assert_eq!(tell(&old, "FAILOVER").await, "OK");
    eventually(async || tell(&new, "INFO replication").await.contains("role:master")).await;
    name.redirect(new.server.address());
    tokio::join!(finds_leader(&mut own), finds_leader(&mut manager));

    eventually(async || leader.renew().await.is_ok()).await;
    leader.release().await;
    let leads = async || own.acquire(None).await.is_ok_and(|next| next.token > first);
    eventually(leads).await;
}

#[tokio::test]
async fn stores_log_in_when_their_user_is_back() {
    const USER: &str = "ACL SETUSER billing on >password ~* +@all";
    let mut server = redis(&[]).await;
    let url = format!("redis://billing:password@{}/", server.server.address());
    RedisConnection::open(&*url).await.unwrap_err();
    tell(&server, USER).await;
    let own = store(RedisConnection::open(&*url).await.unwrap());

    // The server forgets the user.
    server.server.kill();
    server.server.restart().await;
    eventually(async || {
        let error = own.claim(&claim()).await.unwrap_err();
        error.source().unwrap().to_string().contains("WRONGPASS")
    })
    .await;
    // A `ConnectionManager` would give up in this time, after its seventh attempt.
    sleep(Duration::from_secs(5)).await;
    tell(&server, USER).await;
    serves(&own).await;
}

#[tokio::test]
async fn changed_password_is_read_for_the_next_login() {
    let server = redis(&[]).await;
    tell(&server, "ACL SETUSER billing on >first ~* +@all").await;
    let password = Arc::new(Mutex::new("first"));
    let (current, address) = (Arc::clone(&password), server.server.address());
    let find = move || {
        let url = format!("redis://billing:{}@{address}/", current.lock().unwrap());
        async { redis::Client::open(url) }
    };
    let store = store(RedisConnection::open_with(find).await.unwrap());
    tell(&server, "ACL SETUSER billing resetpass >second").await;
    tell(&server, "CLIENT KILL USER billing").await;
    store.claim(&claim()).await.unwrap_err();
    *password.lock().unwrap() = "second";
    serves(&store).await;

    // The last clone takes the connection and its task with it.
    drop(store);
    eventually(async || Arc::strong_count(&password) == 1).await;
    eventually(async || !tell(&server, "CLIENT LIST").await.contains("user=billing")).await;
}

/// Starts a replica of `primary` and a Sentinel, and connects through it. The list of
/// Sentinels starts with one that is down.
async fn watched(primary: &Engine) -> (RedisConnection, [Engine; 3]) {
    let port = primary.server.address().port();
    let replica = replica_of(port).await;
    let mut down = sentinel(port).await;
    down.server.kill();
    let watcher = sentinel(port).await;
    let knows_replica = async || {
        tell(&watcher, "SENTINEL replicas keys")
            .await
            .contains("\"ok\"")
    };
    eventually(knows_replica).await;
    let urls = [&down, &watcher].map(|engine| format!("redis://{}/", engine.server.address()));
    let unknown = RedisConnection::sentinel(urls.clone(), "redis://other/").await;
    assert!(unknown.unwrap_err().to_string().contains("No such master"));
    let connection = RedisConnection::sentinel(urls, "redis://keys/2").await;
    (connection.unwrap(), [watcher, replica, down])
}

async fn offset(server: &Engine) -> u64 {
    let info = tell(server, "INFO replication").await;
    let mut lines = info.lines();
    let offset = lines.find_map(|line| line.strip_prefix("master_repl_offset:"));
    offset.unwrap().parse().unwrap()
}

/// Claims keys through a `SENTINEL FAILOVER`. Returns the number of confirmed claims that are lost.
async fn planned_failover(pauses: bool) -> usize {
    let old = redis(&[]).await;
    let (connection, [watcher, new, _down]) = watched(&old).await;
    // Sentinel cannot demote the old primary, so no error of that server ends the test.
    tell(&old, "ACL SETUSER default -slaveof -replicaof").await;
    let mut confirmed = vec![claim()];
    let confirming = confirming(connection.clone()).await;
    eventually(async || confirming.claim(&confirmed[0]).await.is_ok()).await;
    let store = store(connection);
    let load = eventually(async || {
        let claim = claim();
        if store.claim(&claim).await.is_ok() {
            confirmed.push(claim);
        }
        tell(&new, "CLIENT LIST").await.contains("cmd=evalsha")
    });
    let failover = async {
        if pauses {
            assert_eq!(tell(&old, "CLIENT PAUSE 60000 WRITE").await, "OK");
            eventually(async || offset(&old).await <= offset(&new).await).await;
        }
        let reply = tell(&watcher, "SENTINEL FAILOVER keys").await;
        assert!(reply == "OK" || reply.contains("INPROG"), "{reply}");
    };
    tokio::join!(load, failover);
    let mut lost = 0;
    for claim in &confirmed {
        lost += usize::from(!store.purge(&claim.key).await.unwrap());
    }
    println!("{lost} of {} claims are lost", confirmed.len());
    lost
}

/// A slow process may notice the failover late, so this test allows a loss.
#[tokio::test]
async fn store_leaves_a_primary_that_still_accepts_writes() {
    planned_failover(false).await;
}

#[tokio::test]
async fn planned_failover_after_a_pause_loses_nothing() {
    assert_eq!(planned_failover(true).await, 0);
}

async fn follows_sentinel(fail: impl FnOnce(&mut Engine)) {
    let mut old = redis(&[]).await;
    let (connection, _servers) = watched(&old).await;
    let before = claim();
    let confirmed = confirming(connection.clone()).await;
    eventually(async || confirmed.claim(&before).await.is_ok()).await;

    fail(&mut old);
    let store = store(connection);
    serves(&store).await;
    assert!(store.purge(&before.key).await.unwrap(), "the claim is kept");
}

#[tokio::test]
async fn store_follows_sentinel_from_a_dead_primary() {
    follows_sentinel(|old| old.server.kill()).await;
}

/// The connection stays open, and no request fails.
#[tokio::test]
async fn store_follows_sentinel_from_a_primary_that_hangs() {
    follows_sentinel(|old| old.server.pause()).await;
}

/// The pause is long enough for the connection to be replaced.
#[tokio::test]
async fn request_waits_as_long_as_its_caller() {
    let server = redis(&[]).await;
    let url = format!("redis://{}/", server.server.address());
    let own = store(RedisConnection::open(url).await.unwrap());
    let manager = store(connect(server.server.address()).await);
    tell(&server, "CLIENT PAUSE 4000 WRITE").await;
    let (first, second) = (claim(), claim());
    let both = async { tokio::join!(own.claim(&first), manager.claim(&second)) };
    let (first, second) = timeout(Duration::from_secs(60), both).await.unwrap();
    let granted = Claimed::Acquired { attempt: 1 };
    assert_eq!(
        (first.unwrap(), second.unwrap()),
        (granted.clone(), granted)
    );
}
