//! Migrations can be repeated, and run by several replicas at once.

mod support;

use std::error::Error as _;

use mainstay::coordination::LeaseStore as _;
use mainstay_postgres::{Database, PostgresLease, Tables};
use support::Postgres;
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn replicas_migrate_at_the_same_time() {
    let postgres = Postgres::start().await;
    let mut replicas = JoinSet::new();
    for replica in 0..24 {
        // Two sets of tables in one schema, and one in another.
        let (schema, prefix) = [("a", ""), ("a", "b_"), ("Ä \"quoted\" name", "%s ")][replica % 3];
        let tables = Tables::new(schema, prefix).unwrap();
        let database = Database::new(postgres.pool()).tables(tables);
        replicas.spawn(async move { database.migrate().await });
    }
    while let Some(ended) = replicas.join_next().await {
        ended.unwrap().unwrap();
    }
    let client = postgres.pool().get().await.unwrap();
    let count = "SELECT count(*) FROM pg_tables WHERE tablename LIKE '%leases'";
    let count: i64 = client.query_one(count, &[]).await.unwrap().get(0);
    assert_eq!(count, 3);
}

#[tokio::test]
async fn repeated_migration_needs_no_right_to_create() {
    let postgres = Postgres::start().await;
    let database = postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    let insert = "INSERT INTO mainstay.leases VALUES ('kept', 7, NULL, 1, now())";
    let role = "CREATE ROLE service LOGIN; GRANT USAGE ON SCHEMA mainstay TO service;
                GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mainstay TO service";
    admin.batch_execute(insert).await.unwrap();
    admin.batch_execute(role).await.unwrap();
    database.migrate().await.unwrap();

    let mut config = support::config(postgres.server.address());
    config.user("service");
    let manager = deadpool_postgres::Manager::new(config, tokio_postgres::NoTls);
    let pool = deadpool_postgres::Pool::builder(manager).build().unwrap();
    Database::new(pool).migrate().await.unwrap();

    let kept = "SELECT token FROM mainstay.leases WHERE name = 'kept'";
    let token: i64 = admin.query_one(kept, &[]).await.unwrap().get(0);
    assert_eq!(token, 7);
}

#[tokio::test]
async fn error_for_missing_tables_suggests_the_migration() {
    let postgres = Postgres::start().await;
    let database = Database::new(postgres.pool());
    let mut lease = PostgresLease::new(&database, "job").unwrap();
    let error = lease.acquire(None).await.unwrap_err();
    let text = error.source().unwrap().to_string();
    assert!(text.contains("call `Database::migrate`"), "{error:?}");

    database.migrate().await.unwrap();
    lease.acquire(None).await.unwrap();
}
