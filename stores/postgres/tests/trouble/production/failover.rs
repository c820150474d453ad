//! The program replaces connections that have gone silent, but waits for those that only pause.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use mainstay_store_tests::Proxy;
use tokio::time::sleep;

use super::program::POOL;
use super::{AT_ONCE, DRIVERS, ONLY_CHARGES_WAIT, Postgres, Shop};

/// After this time, each new payment must succeed at its first attempt.
const RECOVERY: Duration = Duration::from_secs(25);

#[tokio::test]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn shop_serves_again_after_a_silent_failover() {
    let postgres = Postgres::start_with(&["max_connections=400"]).await;
    let server = postgres.server.address();
    join_all(DRIVERS.map(async |driver| {
        tokio::join!(
            fail_over(server, driver, "idle_proxy", Proxy::silence, false),
            fail_over(server, driver, "busy_proxy", Proxy::silence, true),
            fail_over(server, driver, "idle_host", Proxy::vanish, false),
            fail_over(server, driver, "busy_host", Proxy::vanish, true),
        )
    }))
    .await;
}

async fn fail_over(server: SocketAddr, driver: &str, case: &str, fail: fn(&Proxy), is_busy: bool) {
    let proxy = Proxy::new(server).await;
    let shop = Shop::open_through(server, proxy.address(), driver, case, 0, "").await;
    let first = u32::from(POOL);
    shop.block_queries().await;
    let mut clients = shop.pay(0..first, AT_ONCE);
    shop.wait_for_exhausted_pool().await;
    if is_busy {
        fail(&proxy);
        shop.unblock_queries().await;
    } else {
        shop.unblock_queries().await;
        while let Some(paid) = clients.join_next().await {
            paid.unwrap();
        }
        // sqlx returns a connection to its pool in another task.
        sleep(Duration::from_millis(500)).await;
        fail(&proxy);
    }

    let meanwhile = shop.pay(first..30, Duration::from_millis(500));
    sleep(RECOVERY).await;
    let later = join_all((30..40).map(|order| shop.handler_response(order))).await;
    assert_eq!(later, ["201"; 10], "{case} with {driver}");
    meanwhile.join_all().await;
    shop.assert_one_charge_each(clients, 40).await;
}

/// The server must not end the transactions, because their commits would fail with a used key.
#[tokio::test]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn silent_pause_of_the_network_loses_no_payment() {
    let postgres = Postgres::start().await;
    let server = postgres.server.address();
    join_all(DRIVERS.map(async |driver| {
        let proxy = Proxy::new(server).await;
        let shop = Shop::open_through(server, proxy.address(), driver, "pause", 0, "").await;
        shop.block_queries().await;
        let clients = shop.pay(0..POOL.into(), AT_ONCE);
        shop.wait_for_exhausted_pool().await;
        proxy.freeze();
        shop.unblock_queries().await;
        pause(7).await; // the inserts' replies still arrive within `QUERY`
        proxy.heal();
        shop.assert_one_charge_each(clients, POOL.into()).await;
    }))
    .await;
}

#[tokio::test]
#[ignore = "slow: `.ci/run failover` runs it"]
async fn commit_waits_for_a_silent_standby() {
    let settings = [
        "synchronous_standby_names=absent",
        "synchronous_commit=local",
    ];
    let postgres = Postgres::start_with(&settings).await;
    join_all(DRIVERS.map(async |driver| {
        let shop = Shop::open(postgres.server.address(), driver, "standby", 0).await;
        shop.execute(ONLY_CHARGES_WAIT).await;
        let end_the_wait = async {
            pause(25).await;
            shop.interrupt_commit("pg_cancel_backend").await;
        };
        let (response, ()) = tokio::join!(shop.handler_response(1), end_the_wait);
        assert_eq!(response, "201", "{driver}");
    }))
    .await;
}

async fn pause(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}
