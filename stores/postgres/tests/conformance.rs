//! The suites that every store must pass, directly and behind a transaction pooler.

mod support;

use std::time::Duration;

use mainstay::coordination::{Timing, TimingConfig, conformance as leases};
use mainstay::idempotency::conformance as keys;
use mainstay_postgres::{Database, PostgresLease, PostgresStore, Tables};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use support::{Pooler, Postgres, pool};

const UNIT: Duration = Duration::from_millis(100);

/// pgbouncer gives each transaction any of its few connections, and knows no prepared statements.
#[tokio::test(flavor = "multi_thread")]
async fn both_meet_the_contract_behind_a_pooler() {
    let Some(postgres) = Postgres::start().await else {
        return;
    };
    let Some(pooler) = Pooler::start(&postgres).await else {
        return;
    };
    let database = Database::new(pool(pooler.server.address(), 64));
    database.migrate().await.unwrap();
    // At the same time, because the cases mostly wait.
    tokio::join!(check(database), Box::pin(check_sqlx(&postgres)));
}

async fn check_sqlx(postgres: &Postgres) {
    let pooler = Pooler::start(postgres).await.unwrap();
    let url = format!("postgres://postgres@{}/postgres", pooler.server.address());
    // PgBouncer rejects this parameter unless its settings ignore it.
    let options = url.parse::<PgConnectOptions>().unwrap();
    let options = options.extra_float_digits(None);
    let pool = PgPoolOptions::new().max_connections(32);
    let database = Database::new(pool.connect_lazy_with(options));
    let database = database.tables(Tables::new("sqlx", "").unwrap());
    database.migrate().await.unwrap();
    let timing = Timing::new(TimingConfig::default().ttl(Duration::from_secs(2))).unwrap();
    let open = |name: &str, node| {
        let lease = PostgresLease::new(&database, name).unwrap();
        lease.timing(timing).node(node)
    };
    leases::check(open).await.unwrap();
    // The round trips of `sqlx` need a longer unit, and the suite then takes over a minute.
    if std::env::var_os("MAINSTAY_THOROUGH").is_some() {
        let store = PostgresStore::new(&database);
        keys::check(store, 3 * UNIT).await.unwrap();
    }
}

/// Users may make their transactions serializable by default. Statements then fail more often.
#[tokio::test(flavor = "multi_thread")]
async fn both_meet_the_contract_at_each_isolation_level() {
    let settings = ["default_transaction_isolation=serializable"];
    let Some(strict) = Postgres::start_with(&settings).await else {
        return;
    };
    let Some(usual) = Postgres::start().await else {
        return;
    };
    // At the same time, because the cases mostly wait.
    tokio::join!(
        check(strict.database().await),
        check(usual.database().await.prepared())
    );
}

async fn check(database: Database) {
    let store = PostgresStore::new(&database);
    let keys = Box::pin(keys::check(store, UNIT));
    let (keys, ()) = tokio::join!(keys, Box::pin(check_leases(database)));
    keys.unwrap();
}

async fn check_leases(database: Database) {
    let config = TimingConfig::default().ttl(Duration::from_millis(800));
    let timing = Timing::new(config).unwrap();
    let open = |name: &str, node| {
        let lease = PostgresLease::new(&database, name).unwrap();
        lease.timing(timing).node(node)
    };
    leases::check(open).await.unwrap();
    leases::check_expiry(open).await.unwrap();
}
