//! An operator stops the writes to a database with `default_transaction_read_only`.

use bytes::Bytes;
use mainstay_postgres::register::RegisterStore;
use mainstay_postgres::{Database, Driver, Tables};
use mainstay_replication::ReplicaId;
use mainstay_replication::replica::{Entry, Key, ReplicaStore as _, Tag};
use sqlx::PgPool;
use tokio_postgres::Client;

use crate::support::Postgres;

const ONE: ReplicaId = ReplicaId(1);
const FREEZE: &str = "ALTER DATABASE postgres SET default_transaction_read_only = on";

fn key() -> Key {
    "limit".parse().unwrap()
}

fn entry() -> Entry {
    Entry {
        tag: Tag {
            counter: 1,
            nonce: 7,
        },
        value: Some(Bytes::from_static(b"7")),
    }
}

fn sqlx_pool(postgres: &Postgres) -> PgPool {
    let url = format!("postgres://postgres@{}/postgres", postgres.server.address());
    PgPool::connect_lazy(&url).unwrap()
}

async fn count(admin: &Client, rows: &str) -> i64 {
    let count = format!("SELECT count(*) FROM {rows}");
    admin.query_one(&count, &[]).await.unwrap().get(0)
}

#[track_caller]
fn assert_read_only<T: std::fmt::Debug>(result: T) {
    let text = format!("{result:?}");
    assert!(
        text.starts_with("Err") && text.contains("read-only"),
        "{text}"
    );
}

async fn open_replica_fails_until_the_freeze_ends(postgres: &Postgres, pool: impl Driver) {
    let admin = postgres.patient_pool().get().await.unwrap();
    let database = Database::new(pool);
    let store = RegisterStore::create(&database, ONE).await.unwrap();
    store.join("flags", "1 of 1").await.unwrap();
    admin.batch_execute(FREEZE).await.unwrap();
    // The setting applies only to new sessions.
    let others = "pg_stat_activity WHERE backend_type = 'client backend' \
        AND pid <> pg_backend_pid()";
    let end = format!("SELECT pg_terminate_backend(pid) FROM {others}");
    while count(&admin, others).await > 0 {
        admin.batch_execute(&end).await.unwrap();
    }
    // This call may still get a connection that has just ended.
    store.get("flags", &key()).await.unwrap_err();

    assert_read_only(store.put("flags", &key(), &entry()).await);
    assert_read_only(store.join("other", "1 of 1").await);
    assert_read_only(store.get("flags", &key()).await);
    assert_read_only(store.buckets("flags").await);
    assert_read_only(store.tags("flags", 0..100, None, 1).await);
    assert_read_only(RegisterStore::open(&database, ONE).await);
    assert_read_only(RegisterStore::create(&database, ReplicaId(2)).await);
    for (table, rows) in [("entries", 0), ("layouts", 1), ("replicas", 1)] {
        let table = format!("mainstay.register_{table}");
        assert_eq!(count(&admin, &table).await, rows, "{table}");
    }

    let thaw = "ALTER DATABASE postgres RESET ALL";
    admin.batch_execute(thaw).await.unwrap();
    // Each failure closes its read-only connection.
    let mut failures = 0;
    while store.put("flags", &key(), &entry()).await.is_err() {
        failures += 1;
        assert!(failures <= 16, "the replica has not recovered");
    }
    assert_eq!(count(&admin, "mainstay.register_entries").await, 1);
}

#[tokio::test]
async fn replica_with_deadpool_fails_while_it_is_read_only() {
    let postgres = Postgres::start().await;
    open_replica_fails_until_the_freeze_ends(&postgres, postgres.patient_pool()).await;
}

#[tokio::test]
async fn replica_with_sqlx_fails_while_it_is_read_only() {
    let postgres = Postgres::start().await;
    open_replica_fails_until_the_freeze_ends(&postgres, sqlx_pool(&postgres)).await;
}

#[tokio::test]
async fn migration_succeeds_only_if_it_has_nothing_to_create() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.patient_pool().get().await.unwrap();
    let tables = count(&admin, "pg_tables").await;
    admin.batch_execute(FREEZE).await.unwrap();

    let database = Database::new(postgres.patient_pool());
    database.migrate().await.unwrap();
    Database::new(sqlx_pool(&postgres)).migrate().await.unwrap();
    assert_read_only(RegisterStore::create(&database, ONE).await);
    let other = database.tables(Tables::new("other", "").unwrap());
    assert_read_only(other.migrate().await);
    assert_eq!(count(&admin, "pg_tables").await, tables);
}

#[tokio::test]
async fn migration_fails_on_a_standby() {
    let mut postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.patient_pool().get().await.unwrap();
    let folder = admin.query_one("SHOW data_directory", &[]).await.unwrap();
    std::fs::write(format!("{}/standby.signal", folder.get::<_, &str>(0)), "").unwrap();
    postgres.server.kill();
    postgres.server.restart().await;
    postgres.accepts_connections().await;
    assert_read_only(Database::new(postgres.patient_pool()).migrate().await);
}

#[tokio::test]
async fn upgrade_step_lets_the_pools_role_write() {
    let step = "SET default_transaction_read_only = off";
    let postgres = Postgres::start().await;
    let admin = postgres.patient_pool().get().await.unwrap();
    let set = format!("{FREEZE}; ALTER ROLE postgres {step}");
    admin.batch_execute(&set).await.unwrap();
    let store = RegisterStore::create(&Database::new(postgres.patient_pool()), ONE).await;
    store.unwrap().put("flags", &key(), &entry()).await.unwrap();
    assert_eq!(count(&admin, "mainstay.register_entries").await, 1);
}

#[tokio::test]
async fn open_replica_needs_no_usage_on_plpgsql() {
    let postgres = Postgres::start().await;
    let owner = Database::new(postgres.patient_pool());
    RegisterStore::create(&owner, ONE).await.unwrap();
    let admin = postgres.patient_pool().get().await.unwrap();
    let rights = "CREATE ROLE service LOGIN; REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC;
        GRANT USAGE ON SCHEMA mainstay TO service;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mainstay TO service";
    admin.batch_execute(rights).await.unwrap();

    let url = format!("postgres://service@{}/postgres", postgres.server.address());
    let database = Database::new(PgPool::connect_lazy(&url).unwrap());
    let store = RegisterStore::open(&database, ONE).await.unwrap();
    store.put("flags", &key(), &entry()).await.unwrap();
    assert_eq!(store.get("flags", &key()).await.unwrap(), Some(entry()));
}
