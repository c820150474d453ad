//! The README's production set-up charges each order once, although its pool is exhausted.
//!
//! The short test blocks the queries with a lock and waits for events, so the speed of the machine
//! does not matter. The long test sends steady traffic, and runs only with `--ignored`.

mod failover;
mod program;
mod shop;

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::eventually;
use super::support::{Pooler, Postgres};
use program::POOL;
use shop::Shop;

const DRIVERS: [&str; 2] = ["deadpool", "sqlx"];
const AT_ONCE: Duration = Duration::ZERO;
/// The handler's own response to a pool timeout. A layer's rejection would have a kind.
const POOL_TIMEOUT: &str = "503";
/// With `synchronous_commit=local`, it lets only the commits of charges wait for a standby.
const ONLY_CHARGES_WAIT: &str =
    "ALTER TABLE charges ADD CHECK (set_config('synchronous_commit', 'on', true) = 'on')";

#[tokio::test]
async fn blocked_pool_charges_each_order_once() {
    let postgres = Postgres::start().await;
    let server = postgres.server.address();
    join_all(DRIVERS.map(async |driver| {
        tokio::join!(
            blocked_batch_job(server, driver),
            surge_of_blocked_queries(server, driver),
            shutdown_with_blocked_queries(server, driver),
        )
    }))
    .await;
}

/// The pooler has fewer connections than the program, so a client's connection changes often.
#[tokio::test]
async fn surge_behind_pgbouncer_charges_each_order_once() {
    let postgres = Postgres::start().await;
    let pooler = Pooler::ignoring(&postgres, "options").await;
    let shop = Shop::open_behind(&pooler, postgres.server.address()).await;
    let clients = shop.pay(0..300, Duration::from_millis(2));
    shop.assert_one_charge_each(clients, 300).await;
}

#[tokio::test]
async fn order_is_charged_once_after_a_statement_timeout() {
    let postgres = Postgres::start().await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "limit", 0).await;
        shop.execute("BEGIN; LOCK TABLE charges").await;
        let responses = join_all((0..5).map(|order| shop.handler_response(order))).await;
        assert_eq!(responses, ["503"; 5], "{driver}");
        // The client's own timeout would leave these statements waiting.
        shop.assert_no_query_waits().await;
        shop.execute("COMMIT").await;
        let clients = shop.pay(0..5, AT_ONCE);
        shop.assert_one_charge_each(clients, 5).await;
    }))
    .await;
}

#[tokio::test]
async fn order_is_charged_once_after_a_deadlock() {
    let postgres = Postgres::start().await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "deadlock", 0).await;
        shop.block_queries().await;
        let (response, ()) = tokio::join!(shop.handler_response(0), shop.deadlock_blocked_charge());
        assert_eq!(response, "503", "{driver}");
        let clients = shop.pay(0..1, AT_ONCE);
        shop.assert_one_charge_each(clients, 1).await;
    }))
    .await;
}

#[tokio::test]
async fn order_needs_a_key_and_survives_a_lost_connection() {
    let postgres = Postgres::start().await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "lost", 0).await;
        assert_eq!(shop.status_without_key().await, 400, "{driver}");
        shop.block_queries().await;
        let disconnect = shop.disconnect_blocked_charge();
        let (response, ()) = tokio::join!(shop.handler_response(0), disconnect);
        assert_eq!(response, "503", "{driver}");
        let clients = shop.pay(0..1, AT_ONCE);
        shop.assert_one_charge_each(clients, 1).await;
    }))
    .await;
}

/// A commit that waits for a standby cannot roll back, so a released key would charge twice.
#[tokio::test]
async fn interrupted_commit_keeps_its_key() {
    let settings = [
        "synchronous_standby_names=absent",
        "synchronous_commit=local",
    ];
    let postgres = Postgres::start_with(&settings).await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "commit", 0).await;
        shop.execute(ONLY_CHARGES_WAIT).await;
        for (order, function, expected) in [
            (1, "pg_cancel_backend", "201"),
            (2, "pg_terminate_backend", "500"),
        ] {
            let interrupt = shop.interrupt_commit(function);
            let (response, ()) = tokio::join!(shop.handler_response(order), interrupt);
            assert_eq!(response, expected, "{driver}");
            assert_eq!(shop.handler_response(order).await, expected, "{driver}");
            assert_eq!(shop.charges().await, i64::from(order), "{driver}");
        }
    }))
    .await;
}

/// A cancel can make a commit return this code after it has written.
#[tokio::test]
async fn commit_that_returns_57014_keeps_its_key() {
    let cancel_commits = "
        CREATE FUNCTION cancel() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN RAISE query_canceled; END';
        CREATE CONSTRAINT TRIGGER cancel AFTER INSERT ON charges INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION cancel()";
    let postgres = Postgres::start().await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "cancel", 0).await;
        shop.execute(cancel_commits).await;
        assert_eq!(shop.handler_response(1).await, "500", "{driver}");
        shop.execute("DROP TRIGGER cancel ON charges").await;
        assert_eq!(shop.handler_response(1).await, "500", "{driver}");
        assert_eq!(shop.charges().await, 0, "{driver}");
    }))
    .await;
}

/// Without the separate pool, no request reaches the handler. Without `release_key`, no retry does.
async fn blocked_batch_job(server: SocketAddr, driver: &str) {
    let shop = Shop::open_without_limit(server, driver, "batch", POOL).await;
    shop.block_queries().await;
    shop.wait_for_exhausted_pool().await;
    let clients = shop.pay(0..5, AT_ONCE);
    shop.wait_for_response(POOL_TIMEOUT).await;
    shop.unblock_queries().await;
    shop.assert_one_charge_each(clients, 5).await;
}

/// Without the bulkhead, every request of the surge claims a key, and then waits for the pool.
async fn surge_of_blocked_queries(server: SocketAddr, driver: &str) {
    let shop = Shop::open(server, driver, "surge", 0).await;
    shop.block_queries().await;
    let clients = shop.pay(0..60, AT_ONCE);
    shop.wait_for_response("503 queue_timeout").await;
    shop.unblock_queries().await;
    shop.assert_one_charge_each(clients, 60).await;
}

/// The clients have left, so only the registry makes the process wait for their handlers.
async fn shutdown_with_blocked_queries(server: SocketAddr, driver: &str) {
    let mut shop = Shop::open_without_limit(server, driver, "shutdown", 0).await;
    shop.block_queries().await;
    let mut clients = shop.pay(0..20, AT_ONCE);
    shop.wait_for_exhausted_pool().await;
    clients.shutdown().await;
    shop.process.terminate();
    eventually(async || TcpStream::connect(shop.process.address()).await.is_err()).await;
    shop.unblock_queries().await;
    assert!(shop.process.exited().await.success(), "{driver}");
    shop.process.restart().await;
    let clients = shop.pay(0..20, AT_ONCE);
    shop.assert_one_charge_each(clients, 20).await;
}

#[tokio::test]
#[ignore = "slow: `.ci/run store-seeds` runs it"]
async fn long_overload_charges_each_order_once() {
    let postgres = Postgres::start().await;
    let server = postgres.server.address();
    join_all(DRIVERS.map(async |driver| {
        tokio::join!(
            endless_batch_job(server, driver),
            surge_of_twice_the_capacity(server, driver),
            slow_queries_beyond_the_lease(server, driver),
            shutdown_with_slow_queries(server, driver),
        )
    }))
    .await;
}

/// 26 workers wait for 10 connections with queries of 0.5 s, so each wait takes about 1.3 s.
async fn endless_batch_job(server: SocketAddr, driver: &str) {
    let shop = Shop::open_without_limit(server, driver, "batch", POOL + 26).await;
    let clients = shop.pay(0..60, Duration::from_millis(300));
    shop.assert_one_charge_each(clients, 60).await;
}

async fn surge_of_twice_the_capacity(server: SocketAddr, driver: &str) {
    let shop = Shop::open(server, driver, "surge", 0).await;
    shop.delay_charges(0.5).await;
    let clients = shop.pay(0..600, Duration::from_millis(25));
    shop.assert_one_charge_each(clients, 600).await;
}

async fn slow_queries_beyond_the_lease(server: SocketAddr, driver: &str) {
    let shop = Shop::open_without_limit(server, driver, "slow", 0).await;
    shop.delay_charges(6.0).await;
    let clients = shop.pay(0..225, Duration::from_millis(200));
    sleep(Duration::from_secs(45)).await;
    shop.delay_charges(0.0).await;
    shop.assert_one_charge_each(clients, 225).await;
}

async fn shutdown_with_slow_queries(server: SocketAddr, driver: &str) {
    let mut shop = Shop::open_without_limit(server, driver, "shutdown", 0).await;
    shop.delay_charges(6.0).await;
    let clients = shop.pay(0..100, Duration::from_millis(200));
    sleep(Duration::from_secs(20)).await;
    shop.process.terminate();
    assert!(shop.process.exited().await.success(), "{driver}");
    shop.delay_charges(0.0).await;
    shop.process.restart().await;
    shop.assert_one_charge_each(clients, 100).await;
}
