//! Faults that last for hours, and the work of an operator.

use std::fs;
use std::time::Duration;

use mainstay_store_tests::{Distance, Route, Weather};
use rustix::process::Signal;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::audit::{Trail, assert_none, count, trails};
use crate::cluster::{Cluster, Setup};
use crate::customers::new_customer;
use crate::providers::{Mode, Name};
use crate::{json, status, until};

const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/orders/release-3685f7a6.sql"
);

// The cases of a test share a cluster, whose start takes longer than a case.

#[tokio::test]
async fn operator_repairs_stuck_sagas() {
    let cluster = one_replica().await;
    stuck_booking_can_be_retried_but_not_refunded(&cluster).await;
    stuck_refund_can_be_skipped_or_retried(&cluster).await;
}

#[tokio::test]
async fn service_copes_with_old_rows_and_a_failing_database() {
    let mut cluster = one_replica().await;
    released_orders_stay_booked_or_are_refunded(&cluster).await;
    start_without_the_database_warns_and_waits(&mut cluster).await;
    second_saga_that_is_given_up_undoes_nothing(&cluster).await;
    start_does_not_wait_for_a_vacuum(&mut cluster).await;
}

/// Each connection of the pool goes silent in a booking, and the server keeps its transaction.
#[tokio::test]
async fn orders_end_after_all_connections_go_silent() {
    const WAITING: &str = "SELECT count(*) FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND query LIKE 'INSERT INTO orders%'";
    const CONNECTIONS: i64 = 10;
    let mut cluster = one_replica().await;
    let route = Route::new(cluster.database.server.address(), Distance::default()).await;
    let url = format!("postgres://postgres@{}/postgres", route.address());
    cluster.replicas[0].set_variable("DATABASE_URL", &url);
    restart(&mut cluster).await;

    let lock = "BEGIN; LOCK booking_attempts";
    let locker = cluster.pool.begin_with(lock).await.unwrap();
    let mut customers = JoinSet::new();
    until("bookings use the whole pool", async || {
        if customers.len() < 30 {
            let shop = cluster.shop();
            customers.spawn(async move { shop.buy(&new_customer(), "tea").await });
        }
        count(&cluster, WAITING).await >= CONNECTIONS
    })
    .await;
    route.set(Weather::BlackHole);
    let before = route.requests();
    until("a request is lost", async || route.requests() > before).await;
    locker.commit().await.unwrap();
    route.set(Weather::Clear);

    let trails = trails(&cluster, customers.join_all().await).await;
    assert_none(&trails, "are wrong", Trail::is_wrong);
    assert!(trails.iter().any(Trail::is_booked));
}

async fn restart(cluster: &mut Cluster) {
    let replica = &mut cluster.replicas[0];
    replica.stop(Signal::KILL).await;
    replica.respawn();
    replica.wait_until_ready().await;
}

async fn start_does_not_wait_for_a_vacuum(cluster: &mut Cluster) {
    let lock = "BEGIN; LOCK orders IN SHARE UPDATE EXCLUSIVE MODE";
    let vacuum = cluster.pool.begin_with(lock).await.unwrap();
    restart(cluster).await;
    vacuum.commit().await.unwrap();
}

async fn one_replica() -> Cluster {
    let setup = Setup {
        replicas: 1,
        // The saga still retries, and no time is spent on the waits of the stack.
        settings: "[payments.retry]\nattempts = 1",
        ..Setup::default()
    };
    Cluster::start(setup).await
}

/// Lets hours pass until `count` sagas are stuck, and returns them.
async fn stuck_sagas(cluster: &Cluster, count: usize) -> Vec<Value> {
    let replica = &cluster.replicas[0];
    until("the sagas are stuck", async || {
        cluster.age_waiting_sagas(Duration::from_hours(2)).await;
        replica.sagas("stuck").await.len() == count
    })
    .await;
    replica.sagas("stuck").await
}

/// Returns the status of the response.
async fn skip_undo(cluster: &Cluster, saga: &Value) -> u16 {
    let path = format!("/sagas/{}/skip-undo", saga["id"].as_str().unwrap());
    let seen = serde_json::json!({ "revision": saga["revision"] });
    status(cluster.replicas[0].post(&path, &seen)).await
}

/// Returns the number of sagas that were retried.
async fn retry_all(cluster: &Cluster) -> Value {
    let request = cluster.replicas[0].post("/sagas/retry", &Value::Null);
    json(request).await.unwrap()["retried"].clone()
}

async fn stuck_refund_can_be_skipped_or_retried(cluster: &Cluster) {
    let shop = cluster.shop();
    cluster.providers.set_mode(Name::Charges, Mode::Fails);

    let operator = async {
        let stuck = stuck_sagas(cluster, 2).await;
        assert_eq!(stuck[0]["step"], "charge");
        let path = format!("/sagas/{}", stuck[0]["id"].as_str().unwrap());
        let inspected = cluster.replicas[0].read(&path).await;
        assert_eq!(serde_json::from_str::<Value>(&inspected).unwrap(), stuck[0]);

        assert_eq!(skip_undo(cluster, &stuck[0]).await, 204);
        assert_eq!(skip_undo(cluster, &stuck[0]).await, 409);
        cluster.providers.set_mode(Name::Charges, Mode::Works);
        assert_eq!(retry_all(cluster).await, 1);
    };
    let (ada, bob, ()) = tokio::join!(shop.buy("ada", "tea"), shop.buy("bob", "tea"), operator);

    let trails = trails(cluster, vec![ada, bob]).await;
    assert_none(&trails, "are wrong", Trail::is_wrong);
    assert_none(&trails, "are booked", Trail::is_booked);
}

async fn stuck_booking_can_be_retried_but_not_refunded(cluster: &Cluster) {
    let shop = cluster.shop();
    cluster
        .execute("ALTER TABLE orders ADD CONSTRAINT mistake CHECK (false)")
        .await;

    let operator = async {
        let stuck = stuck_sagas(cluster, 1).await;
        assert_eq!(stuck[0]["step"], "book");
        assert!(stuck[0]["reason"].as_str().unwrap().contains("mistake"));
        assert_eq!(skip_undo(cluster, &stuck[0]).await, 409);

        cluster
            .execute("ALTER TABLE orders DROP CONSTRAINT mistake")
            .await;
        assert_eq!(retry_all(cluster).await, 1);
    };
    let (receipt, ()) = tokio::join!(shop.buy("eve", "tea"), operator);

    assert_eq!(receipt.state(), Some("booked"));
    let trails = trails(cluster, vec![receipt]).await;
    assert_none(&trails, "are wrong", Trail::is_wrong);
}

async fn second_saga_that_is_given_up_undoes_nothing(cluster: &Cluster) {
    let shop = cluster.shop();
    let first = shop.buy("joe", "tea").await;
    assert_eq!(first.state(), Some("booked"));
    trails(cluster, Vec::new()).await;
    cluster.forget_booked_orders().await;
    cluster.execute("ALTER TABLE orders RENAME TO hidden").await;

    let outage = async {
        until("the second saga is given up", async || {
            cluster.age_waiting_sagas(Duration::from_secs(10)).await;
            let running = cluster.replicas[0].sagas("running").await;
            running.iter().any(|saga| !saga["undoing"].is_null())
        })
        .await;
        cluster.execute("ALTER TABLE hidden RENAME TO orders").await;
    };
    let (second, ()) = tokio::join!(shop.buy("joe", "tea"), outage);

    assert_eq!(second.outcome, first.outcome);
    let trails = trails(cluster, vec![second]).await;
    assert_none(&trails, "are wrong", Trail::is_wrong);
}

/// The sample has a booked order, and a paid order whose item PostgreSQL cannot store.
async fn released_orders_stay_booked_or_are_refunded(cluster: &Cluster) {
    cluster.execute(&fs::read_to_string(SAMPLE).unwrap()).await;

    let again = cluster.shop().buy("ada", "tea").await;
    assert_eq!(again.state(), Some("booked"));
    trails(cluster, Vec::new()).await;

    // These providers are new, so they have seen only the two undos.
    let ledger = cluster.providers.ledger();
    let calls: Vec<_> = ledger
        .entries
        .values()
        .map(|entry| (entry.provider, entry.requests, entry.undos))
        .collect();
    assert_eq!(calls, [(Name::Stock, 0, 1), (Name::Charges, 0, 1)]);
}

async fn start_without_the_database_warns_and_waits(cluster: &mut Cluster) {
    cluster.replicas[0].stop(Signal::KILL).await;
    cluster.database.server.kill();

    cluster.replicas[0].respawn();
    until("the replica has warned", async || {
        cluster.log().contains("cannot reach the database")
    })
    .await;

    cluster.restart_database().await;
    cluster.replicas[0].wait_until_ready().await;
    assert_eq!(status(cluster.shop().look_up("ada", "7")).await, 404);
}
