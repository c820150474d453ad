//! The suites that every store must pass, directly and behind a transaction pooler.

mod support;

use std::net::SocketAddr;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay::coordination::{Timing, TimingConfig, conformance as leases};
use mainstay::idempotency::conformance as keys;
use mainstay_postgres::{Database, PostgresLease, PostgresStore, Tables};
use mainstay_store_tests::{LONG_TTL, StoredKeys, check_with_ageing};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use support::{Pooler, Postgres, config, pool};
use tokio_postgres::NoTls;

#[derive(Clone, Copy)]
enum Leases {
    /// Long leases, which work on a busy machine too.
    Long,
    /// Short leases, which need idle cores. The server's own clock ends those of idempotency keys.
    Short,
}

const SHORT_UNIT: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_leases_meet_the_contract_behind_a_pooler() {
    Box::pin(behind_a_pooler(Leases::Long)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn both_meet_the_contract_with_short_leases_behind_a_pooler() {
    Box::pin(behind_a_pooler(Leases::Short)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_leases_meet_the_contract_at_each_isolation_level() {
    Box::pin(at_each_isolation_level(Leases::Long)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn contract_with_short_leases_holds_at_each_isolation_level() {
    Box::pin(at_each_isolation_level(Leases::Short)).await;
}

/// pgbouncer gives each transaction any of its few connections, without prepared statements.
async fn behind_a_pooler(length: Leases) {
    let postgres = Postgres::start().await;
    let pooler = Pooler::start(&postgres).await;
    let database = migrated(pooler.server.address(), 64, length).await;
    // At the same time, because the cases mostly wait.
    tokio::join!(
        check(&postgres, database, length),
        Box::pin(check_sqlx(&postgres, length))
    );
}

async fn check_sqlx(postgres: &Postgres, length: Leases) {
    let pooler = Pooler::start(postgres).await;
    let url = format!("postgres://postgres@{}/postgres", pooler.server.address());
    // PgBouncer rejects this parameter unless its settings ignore it.
    let options = url.parse::<PgConnectOptions>().unwrap();
    let options = options.extra_float_digits(None);
    let pool = PgPoolOptions::new().max_connections(32);
    let database = Database::new(pool.connect_lazy_with(options));
    let database = database.tables(Tables::new("sqlx", "").unwrap());
    database.migrate().await.unwrap();
    let ttl = match length {
        Leases::Long => LONG_TTL,
        Leases::Short => Duration::from_secs(2),
    };
    let timing = Timing::new(TimingConfig::default().ttl(ttl)).unwrap();
    let open = |name: &str, node| {
        let lease = PostgresLease::new(&database, name).unwrap();
        lease.timing(timing).node(node)
    };
    leases::check(open).await.unwrap();
    let store = PostgresStore::new(&database);
    let passed = match length {
        Leases::Long => check_with_ageing(store, Rows::new(postgres, "sqlx")).await,
        // The round trips of `sqlx` need a longer unit.
        Leases::Short => keys::check(store, 3 * SHORT_UNIT).await,
    };
    passed.unwrap();
}

/// Users may make their transactions serializable by default. Statements then fail more often.
async fn at_each_isolation_level(length: Leases) {
    let settings = ["default_transaction_isolation=serializable"];
    let strict = Postgres::start_with(&settings).await;
    let usual = Postgres::start().await;
    let serializable = migrated(strict.server.address(), 16, length).await;
    let read_committed = migrated(usual.server.address(), 16, length).await;
    // At the same time, because the cases mostly wait.
    tokio::join!(
        check(&strict, serializable, length),
        check(&usual, read_committed.prepared(), length)
    );
}

async fn check(postgres: &Postgres, database: Database, length: Leases) {
    let store = PostgresStore::new(&database);
    let keys = Box::pin(async {
        match length {
            Leases::Long => check_with_ageing(store, Rows::new(postgres, "mainstay")).await,
            Leases::Short => keys::check(store, SHORT_UNIT).await,
        }
    });
    let (keys, ()) = tokio::join!(keys, Box::pin(check_leases(database, length)));
    keys.unwrap();
}

async fn check_leases(database: Database, length: Leases) {
    let ttl = match length {
        Leases::Long => LONG_TTL,
        Leases::Short => Duration::from_millis(800),
    };
    let timing = Timing::new(TimingConfig::default().ttl(ttl)).unwrap();
    let open = |name: &str, node| {
        let lease = PostgresLease::new(&database, name).unwrap();
        lease.timing(timing).node(node)
    };
    leases::check(open).await.unwrap();
    leases::check_expiry(open).await.unwrap();
}

async fn migrated(address: SocketAddr, connections: usize, length: Leases) -> Database {
    let database = Database::new(match length {
        Leases::Long => pool_without_timeouts(address, connections),
        Leases::Short => pool(address, connections),
    });
    database.migrate().await.unwrap();
    database
}

/// The cases start more operations than a pool has connections, so some of them wait long.
fn pool_without_timeouts(address: SocketAddr, connections: usize) -> Pool {
    let pool = Pool::builder(Manager::new(config(address), NoTls));
    pool.max_size(connections).build().unwrap()
}

/// The idempotency keys in one schema.
struct Rows {
    pool: Pool,
    schema: &'static str,
}

impl Rows {
    fn new(postgres: &Postgres, schema: &'static str) -> Self {
        let pool = pool_without_timeouts(postgres.server.address(), 1);
        Self { pool, schema }
    }
}

impl StoredKeys for Rows {
    async fn age(&self, time: Duration) {
        let client = self.pool.get().await.unwrap();
        let (schema, millis) = (self.schema, time.as_millis());
        let earlier = format!(
            "lease_until = lease_until - interval '{millis} ms', \
             expires_at = expires_at - interval '{millis} ms'"
        );
        let update = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; \
             UPDATE {schema}.idempotency SET {earlier}; \
             UPDATE {schema}.idempotency_renewals SET {earlier}; \
             COMMIT"
        );
        client.batch_execute(&update).await.unwrap();
    }
}
