//! Lost replies, a locked table and a stalled standby.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use futures::future::join_all;
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Driver};
use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Ended, Error, Runner, Saga};
use mainstay_store_tests::{Proxy, rounds};
use test_support::Events;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_postgres::Client;

use super::support::pool;
use super::{Participant, audit, config, count, eventually, server, spawn, sqlx_pool};

fn log(pool: impl Driver, limit: Duration) -> PostgresLog {
    PostgresLog::new(&Database::new(pool).time_limit(limit))
}

#[tokio::test]
async fn lost_replies_neither_lose_nor_double_an_effect() {
    let (postgres, _) = server(&["log_connections=on"]).await;
    let proxy = Proxy::new(postgres.server.address()).await;
    let (address, limit) = (proxy.address(), Duration::from_secs(5));
    let participant = Participant::new(pool(address, 4), Duration::ZERO);
    let logs = [
        log(pool(address, 4), limit),
        log(sqlx_pool(address, 4), limit),
    ];
    let config = config().lease(Duration::from_secs(3)).concurrency(8);
    let runners = logs.map(|log| spawn(participant.saga(), &log, config.clone()));
    proxy.lose_replies(4);
    let orders = i32::try_from(rounds(40)).unwrap();
    for order in 0..orders {
        let start = async |sagas: &super::Sagas| {
            while let Err(error) = sagas.start(order.to_string(), order).await {
                assert_matches!(error, Error::Log(_), "{error}");
            }
        };
        join_all(runners.iter().map(start)).await;
    }
    let admin = postgres.pool().get().await.unwrap();
    audit(&admin, orders.into()).await;
    // Each lost reply has closed a connection.
    eventually(async || postgres.log().matches("connection authorized").count() > 25).await;
}

#[tokio::test]
async fn sagas_run_while_other_work_holds_the_whole_pool() {
    let (postgres, _) = server(&[]).await;
    let (address, limit) = (postgres.server.address(), Duration::from_secs(5));
    let (deadpool, sqlx) = (pool(address, 1), sqlx_pool(address, 1));
    let _held = (deadpool.get().await.unwrap(), sqlx.acquire().await.unwrap());
    for (id, log) in [("1", log(deadpool, limit)), ("2", log(sqlx, limit))] {
        let sagas = spawn(super::empty(), &log, config());
        let started = sagas.start(id, 7).await.unwrap();
        assert_eq!(started.outcome().await.unwrap(), Ended::Done(7));
    }
}

async fn set_standby(admin: &Client, names: &str) {
    let set = format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'");
    for sql in [&set, "SELECT pg_reload_conf()"] {
        admin.batch_execute(sql).await.unwrap();
    }
}

/// The server does not wait for commits by default, so the stall also shows that the log does.
#[tokio::test]
async fn no_step_begins_and_nothing_piles_up_while_writes_hang() {
    let (postgres, _) = server(&["synchronous_commit=off"]).await;
    let admins = postgres.pool();
    let (admin, locker) = (admins.get().await.unwrap(), admins.get().await.unwrap());
    let (gate, shipped) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicU32::new(0)));
    let (waits, ships) = (Arc::clone(&gate), Arc::clone(&shipped));
    let charge = move |_, order| {
        let gate = Arc::clone(&waits);
        async move { Ok(gate.acquire().await.map(|_| order)?) }
    };
    let ship = move |_, order| {
        ships.fetch_add(1, SeqCst);
        async move { Ok(order) }
    };
    let saga = Saga::new("checkout", 1).then("charge", charge);
    let log = log(
        pool(postgres.server.address(), 3),
        Duration::from_millis(500),
    );
    let sagas = spawn(saga.then("ship", ship), &log, config());
    for wait in ["relation", "SyncRep"] {
        let ids: Vec<_> = (0..10).map(|order| format!("{wait} {order}")).collect();
        for id in &ids {
            while sagas.start(id, 1).await.is_err() {}
        }
        let waiting = format!("pg_stat_activity WHERE wait_event = '{wait}'");
        if wait == "relation" {
            let lock = "BEGIN; LOCK mainstay.sagas";
            locker.batch_execute(lock).await.unwrap();
        } else {
            set_standby(&admin, "absent").await;
            // The setting has reached the server when the start of another saga waits.
            let probe = Saga::new("probe", 1).then("a", async |_, order| Ok(order));
            let probe = spawn(probe, &log, config());
            eventually(async || {
                probe.start(rand::random::<u64>().to_string(), 1).await.ok();
                count(&admin, &waiting).await > 0
            })
            .await;
        }
        gate.add_permits(1);
        eventually(async || count(&admin, &waiting).await > 0).await;
        for _ in 0..20 {
            sleep(Duration::from_millis(100)).await;
            assert!(count(&admin, &waiting).await <= 6);
        }
        assert_eq!(shipped.load(SeqCst), 0);
        locker.batch_execute("COMMIT").await.unwrap();
        set_standby(&admin, "").await;
        for id in &ids {
            assert_eq!(sagas.outcome(id).await.unwrap(), Ended::Done(1));
        }
        assert_eq!(shipped.swap(0, SeqCst), 10);
        gate.acquire().await.unwrap().forget();
    }
}

#[tokio::test]
async fn start_waits_again_after_its_stalled_session_is_ended() {
    let (postgres, database) = server(&[]).await;
    let admin = postgres.pool().get().await.unwrap();
    let charges = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&charges);
    let saga = Saga::new("checkout", 1).then("charge", move |_, order| {
        counter.fetch_add(1, SeqCst);
        async move { Ok(order) }
    });
    let log = PostgresLog::new(&database.time_limit(Duration::from_secs(30)));
    let sagas = Runner::new(saga, log.clone(), config()).unwrap();
    let waiting = "pg_stat_activity WHERE wait_event = 'SyncRep'";
    // In PostgreSQL 13, `pg_terminate_backend` cannot wait for the end of the session.
    let terminate = async || {
        let signal = format!("SELECT pid, pg_terminate_backend(pid) FROM {waiting}");
        for row in admin.query(&signal, &[]).await.unwrap() {
            let session = format!("pg_stat_activity WHERE pid = {}", row.get::<_, i32>(0));
            eventually(async || count(&admin, &session).await == 0).await;
        }
    };
    set_standby(&admin, "absent").await;
    // The setting has reached the server when the start of another saga waits.
    let probe = Saga::new("probe", 1).then("a", async |_, order: i32| Ok(order));
    let probe = Runner::new(probe, log.clone(), config()).unwrap();
    eventually(async || {
        let record = probe.prepare(rand::random::<u64>().to_string(), 1).unwrap();
        let log = log.clone();
        tokio::spawn(async move { log.create(&record, Duration::ZERO).await });
        count(&admin, waiting).await > 0
    })
    .await;
    sleep(Duration::from_millis(200)).await;
    terminate().await;

    let start = tokio::spawn(async move { sagas.start("7", 7).await?.outcome().await });
    eventually(async || count(&admin, waiting).await > 0).await;
    terminate().await;
    // The primary has the row now, and the standby has not.
    assert_eq!(count(&admin, "mainstay.sagas WHERE id = '7'").await, 1);
    eventually(async || count(&admin, waiting).await > 0).await;
    assert_eq!(charges.load(SeqCst), 0);
    set_standby(&admin, "").await;
    assert_eq!(start.await.unwrap().unwrap(), Ended::Done(7));
}

/// Returns when it has cancelled two commits that waited for the standby.
async fn cancel_two_commits(admin: &Client) {
    let cancel = "SELECT backend_xid::text FROM pg_stat_activity WHERE CASE
        WHEN wait_event = 'SyncRep' AND query_start < clock_timestamp() - interval '200 ms'
            AND backend_xid::text <> ALL ($1) THEN pg_cancel_backend(pid) END";
    let mut cancelled = Vec::<String>::new();
    eventually(async || {
        let rows = admin.query(cancel, &[&cancelled]).await.unwrap();
        cancelled.extend(rows.iter().map(|row| row.get::<_, String>(0)));
        cancelled.len() == 2
    })
    .await;
}

/// Only the writes of the log wait for the standby.
#[tokio::test]
async fn write_waits_again_after_its_wait_is_cancelled() {
    let settings = ["synchronous_commit=off", "synchronous_standby_names=absent"];
    let (postgres, _) = server(&settings).await;
    let (events, admin) = (Events::capture(), postgres.pool().get().await.unwrap());
    let (address, limit) = (postgres.server.address(), Duration::from_secs(60));
    let logs = [
        ("1", log(pool(address, 2), limit)),
        ("2", log(sqlx_pool(address, 2), limit)),
    ];
    for (id, log) in logs {
        let sagas = Runner::new(super::empty(), log.clone(), config()).unwrap();
        let (record, cancel) = (sagas.prepare(id, 7).unwrap(), || cancel_two_commits(&admin));
        let (created, ()) = tokio::join!(log.create(&record, Duration::ZERO), cancel());
        assert_eq!(created.unwrap(), record);
        let (claimed, ()) = tokio::join!(log.claim("checkout", 1, limit * 60, 1), cancel());
        let record = claimed.unwrap().pop().unwrap();
        let (saved, ()) = tokio::join!(log.save(&record, limit * 60), cancel());
        assert!(saved.unwrap());
    }
    // The statement that turns `synchronous_commit` on returns a row too.
    assert_eq!(events.warnings_with("inside a transaction").len(), 0);
}
