//! A node whose requests reach the server, but whose replies arrive after their timeout.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use mainstay::coordination::{FencingToken, LeaderElection, LeaseStore as _, TimingConfig};
use mainstay_redis::{RedisConfig, RedisConnection, RedisLease};
use mainstay_store_tests::comeback::until_ok;
use mainstay_store_tests::{Distance, Proxy, Route, Stopwatch, Weather, redis};
use redis::AsyncCommands as _;
use tokio::time::{sleep, timeout};

use crate::support::connect;

/// Starts a node with the default settings that always wants to lead.
async fn start_node(name: &str, address: SocketAddr) -> LeaderElection {
    let open = async || RedisConnection::open(format!("redis://{address}/")).await;
    let election = mainstay_redis::election(name.to_owned(), until_ok(open).await).unwrap();
    let clone = election.clone();
    tokio::spawn(async move { clone.lead(|_| pending::<()>()).await });
    election
}

async fn wait_for(event: &str, mut has_happened: impl AsyncFnMut() -> bool) {
    let stopwatch = Stopwatch::start();
    while !has_happened().await {
        assert!(stopwatch.elapsed() < Duration::from_secs(10), "no {event}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn take_over(server: SocketAddr, round_trip: Duration) {
    let name = format!("{round_trip:?}");
    let route = Route::new(server, Distance::default()).await;
    let slow = start_node(&name, route.address()).await;
    wait_for("first term", async || slow.is_leader()).await;

    route.set(Weather::Slow(round_trip));
    // The healthy node starts once the slow node has won a lease without getting the reply.
    // Otherwise it could win by chance, between the slow node's release and its next request.
    let mut connection = connect(server).await;
    let key = format!("mainstay:lease:{name}");
    let mut token = async || until_ok(async || connection.hget::<_, _, u64>(&key, "t").await).await;
    let before = token().await;
    wait_for("unanswered grant", async || token().await > before).await;
    let healthy = start_node(&name, server).await;
    wait_for(&format!("takeover at {name}"), async || healthy.is_leader()).await;

    route.set(Weather::Clear);
    healthy.shutdown(Duration::MAX).await;
    wait_for("term after the fault", async || slow.is_leader()).await;
}

#[tokio::test]
async fn slow_node_lets_a_healthy_node_lead_and_recovers() {
    let redis = redis(&["--appendonly", "no"]).await;
    let case = |millis| take_over(redis.server.address(), Duration::from_millis(millis));
    tokio::join!(case(600), case(1500), case(2500));
}

#[tokio::test]
async fn cancelled_requests_count_and_a_quick_link_wins_at_once() {
    let redis = redis(&["--appendonly", "no"]).await;
    let proxy = Proxy::new(redis.server.address()).await;
    let open = async || RedisConnection::open(format!("redis://{}/", proxy.address())).await;
    // With this ttl, no command times out, and a busy machine does not look like a slow link.
    let timing = TimingConfig::default().ttl(Duration::from_secs(600));
    let config = RedisConfig::default().timing(timing);
    let mut lease = RedisLease::new("job", until_ok(open).await, config).unwrap();
    // Above the server's clock, each term adds one to the token.
    let floor = 1 << 62;
    let first = lease.acquire(FencingToken::from_number(floor)).await;
    assert_eq!(first.unwrap().token.number(), floor + 1);

    proxy.freeze();
    for _ in 0..20 {
        let request = timeout(Duration::from_millis(5), lease.acquire(None));
        request.await.unwrap_err();
    }
    proxy.heal();
    // Each request that was sent has used up a token.
    let token = lease.acquire(None).await.unwrap().token.number();
    assert!(token <= floor + 6, "{token}");
}
