//! An idle poll has the same guarantees as the transaction that it replaces.

use std::future::{pending, ready};
use std::time::Duration;

use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Driver, Error};
use mainstay_saga::Runner;
use mainstay_saga::log::SagaLog as _;
use mainstay_store_tests::{Distance, Route};
use sqlx::postgres::PgPoolOptions;
use test_support::Events;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};
use tower::{BoxError, service_fn};

use super::support::{Pooler, pool};
use super::{LEVELS, config, count, empty, eventually, server, spawn, sqlx_pool};

const HOUR: Duration = Duration::from_hours(1);

/// Returns a log whose next claim polls first.
async fn idle_log(pool: impl Driver) -> PostgresLog {
    let log = PostgresLog::new(&Database::new(pool));
    assert_eq!(claim(&log).await.unwrap(), 0);
    log
}

async fn claim(log: &PostgresLog) -> Result<usize, Error> {
    Ok(log.claim("checkout", 1, HOUR, 10).await?.len())
}

async fn add_due_saga(log: &PostgresLog, id: &str) {
    let sagas = Runner::new(empty(), log.clone(), config()).unwrap();
    let record = sagas.prepare(id, 7).unwrap();
    log.create(&record, Duration::ZERO).await.unwrap();
}

#[tokio::test]
async fn poll_finds_work_at_each_isolation_and_leaves_no_setting() {
    const CHANGED: &str = "pg_settings WHERE setting <> reset_val AND name NOT LIKE '%isolation'";
    let (postgres, _) = server(&[]).await;
    let pool = pool(postgres.server.address(), 1);
    let changed = count(&pool.get().await.unwrap(), CHANGED).await;
    let log = idle_log(pool.clone()).await;
    for level in LEVELS {
        let set = format!("SET default_transaction_isolation = '{level}'");
        pool.get().await.unwrap().batch_execute(&set).await.unwrap();
        add_due_saga(&log, level).await;
        for expected in [1, 0, 0] {
            assert_eq!(claim(&log).await.unwrap(), expected, "{level}");
        }
        assert_eq!(count(&pool.get().await.unwrap(), CHANGED).await, changed);
    }
    // The name is a literal in the poll's SQL.
    let odd = log.claim("it's \\ $1 mainstay.sagas", 1, HOUR, 1).await;
    assert_eq!(odd.unwrap(), [] as [mainstay_saga::log::Record; 0]);
}

#[tokio::test]
async fn poll_works_behind_a_pooler() {
    let (postgres, _) = server(&[]).await;
    let pooler = Pooler::start(&postgres).await;
    let log = idle_log(pool(pooler.server.address(), 2)).await;
    assert_eq!(claim(&log).await.unwrap(), 0);
    add_due_saga(&log, "1").await;
    assert_eq!(claim(&log).await.unwrap(), 1);
}

#[tokio::test]
async fn server_ends_a_poll_that_waits_for_a_lock() {
    const WAITING: &str = "pg_stat_activity WHERE wait_event_type = 'Lock'";
    let (postgres, _) = server(&[]).await;
    let log = idle_log(postgres.pool()).await;
    let admins = postgres.pool();
    let admin = admins.get().await.unwrap();
    let locker = admins.get().await.unwrap();
    let lock = "BEGIN; LOCK mainstay.sagas";
    locker.batch_execute(lock).await.unwrap();
    let looking = tokio::spawn(async move {
        loop {
            claim(&log).await.unwrap_err();
        }
    });
    eventually(async || count(&admin, WAITING).await > 0).await;
    looking.abort();
    eventually(async || count(&admin, WAITING).await == 0).await;
}

/// The session stands for a former primary, whose rows never change.
#[tokio::test]
async fn poll_does_not_trust_a_read_only_session() {
    let (postgres, _) = server(&[]).await;
    let pool = pool(postgres.server.address(), 1);
    let log = idle_log(pool.clone()).await;
    let set = "SET default_transaction_read_only = on";
    pool.get().await.unwrap().batch_execute(set).await.unwrap();
    eventually(async || claim(&log).await.is_err()).await;
    // The connection was replaced.
    eventually(async || claim(&log).await.is_ok()).await;
}

#[tokio::test]
async fn poll_rolls_back_a_users_unfinished_transaction() {
    let (postgres, _) = server(&[]).await;
    let events = Events::capture();
    let admin = postgres.pool().get().await.unwrap();
    let half = "BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO effects VALUES (1)";
    let pool = pool(postgres.server.address(), 1);
    let log = idle_log(pool.clone()).await;
    pool.get().await.unwrap().batch_execute(half).await.unwrap();
    eventually(async || {
        claim(&log).await.is_ok() && events.warnings_with("rolled back").len() == 1
    })
    .await;
    assert_eq!(count(&admin, "effects").await, 0);

    let pool = sqlx_pool(postgres.server.address(), 1);
    let log = idle_log(pool.clone()).await;
    sqlx::Executor::execute(&pool, half).await.unwrap();
    eventually(async || {
        claim(&log).await.is_ok() && events.warnings_with("rolled back").len() == 2
    })
    .await;
    assert_eq!(count(&admin, "effects").await, 0);
}

#[tokio::test]
async fn polls_of_a_runner_find_the_messages_of_an_idle_relay() {
    let (postgres, database) = server(&[]).await;
    database.migrate().await.unwrap();
    let database = database.shared_connections();
    let (sender, mut deliveries) = unbounded_channel();
    let service =
        service_fn(move |delivery: Delivery| ready(sender.send(delivery).map_err(BoxError::from)));
    let outbox = || Outbox::named(&database, "orders").unwrap();
    let interval = Duration::from_millis(200);
    let settings = RelayConfig::default().poll_interval(interval);
    let relay = Relay::new("broker", outbox(), service, settings).unwrap();
    tokio::spawn(relay.run(pending()));
    spawn(empty(), &PostgresLog::new(&database), config());

    let mut client = postgres.pool().get().await.unwrap();
    let message = || Message::new("booked", "");
    for message in [message(), message().with_key("key")] {
        sleep(interval * 3).await;
        let transaction = client.transaction().await.unwrap();
        // Another value of the outbox does not wake the relay.
        let id = outbox().stage(&transaction, message).await.unwrap();
        transaction.commit().await.unwrap();
        let delivery = timeout(Duration::from_secs(60), deliveries.recv()).await;
        assert_eq!(delivery.unwrap().unwrap().id(), id);
    }
}

/// A healthy service drops operations too: a renewal whose handler has ended, or a lease's poll.
#[tokio::test]
async fn dropped_operations_cause_no_warning_of_sqlx() {
    let (postgres, _) = server(&[]).await;
    let round_trip = Duration::from_millis(6);
    let distance = Distance {
        round_trip,
        ..Distance::default()
    };
    let route = Route::new(postgres.server.address(), distance).await;
    let url = format!("postgres://postgres@{}/postgres", route.address());
    let pool = PgPoolOptions::new().max_connections(1);
    let log = idle_log(pool.connect_lazy(&url).unwrap()).await;
    let events = Events::capture();
    // The operations are dropped in each of their round trips.
    for halves in 1..16 {
        let time_limit = round_trip * halves / 2;
        timeout(time_limit, claim(&log)).await.ok();
        claim(&log).await.unwrap();
        timeout(time_limit, log.get("checkout", "1")).await.ok();
        claim(&log).await.unwrap();
    }
    assert_eq!(
        events.warnings_with("transaction").len(),
        0,
        "{:?}",
        events.fields()
    );
}

#[tokio::test]
async fn failed_poll_causes_no_warning_of_sqlx() {
    let (postgres, _) = server(&[]).await;
    let admin = postgres.pool().get().await.unwrap();
    let url = format!("postgres://postgres@{}/postgres", postgres.server.address());
    let pool = PgPoolOptions::new().max_connections(1);
    let pool = pool.connect_lazy(&url).unwrap();
    let log = idle_log(pool.clone()).await;
    let events = Events::capture();
    let hide = "ALTER TABLE mainstay.sagas RENAME TO hidden";
    admin.batch_execute(hide).await.unwrap();
    claim(&log).await.unwrap_err();
    // The connection returns after its rollback.
    pool.acquire().await.unwrap();
    assert_eq!(
        events.warnings_with("transaction").len(),
        0,
        "{:?}",
        events.fields()
    );
}
