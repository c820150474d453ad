//! The log with each driver, its migration, and sagas in the user's transaction.

use std::assert_matches;

use futures::future::try_join_all;
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Driver, Error, Tables};
use mainstay_saga::{Ended, Runner, Settled, Status};
use tokio_postgres::Client;

use super::support::{self, Pooler, Postgres, pool};
use super::{LEVELS, config, count, empty, server, spawn, sqlx_pool};

async fn conforms(pool: impl Driver, schema: &str) {
    let tables = Tables::new(schema, "$migration$%s").unwrap();
    let database = Database::new(pool).tables(tables);
    let replicas = (0..4).map(|_| database.migrate_sagas());
    try_join_all(replicas).await.unwrap();
    let log = PostgresLog::new(&database);
    mainstay_saga::log::check(&log).await.unwrap();
    let sagas = spawn(empty(), &log, config());
    let order = async |_| sagas.start("7", 7).await?.outcome().await;
    let ended = try_join_all((0..8).map(order)).await.unwrap();
    assert_eq!(ended, vec![Ended::Done(7); 8]);
}

#[tokio::test]
async fn log_conforms_with_each_driver_and_behind_a_pooler() {
    let level = "default_transaction_isolation=serializable";
    let postgres = Postgres::start_with(&[level]).await;
    conforms(postgres.pool(), "it's \"$$\" \\").await;
    conforms(sqlx_pool(postgres.server.address(), 4), "sqlx").await;
    let pooler = Pooler::start(&postgres).await;
    conforms(pool(pooler.server.address(), 16), "pooled").await;
    conforms(sqlx_pool(pooler.server.address(), 16), "pooled sqlx").await;
}

#[tokio::test]
async fn saga_tables_are_optional_and_sample_rows_are_read() {
    let postgres = Postgres::start().await;
    postgres.database().await;
    let admin = postgres.pool().get().await.unwrap();
    assert_eq!(count(&admin, "pg_class WHERE relname ~ 'saga'").await, 0);
    let role = "CREATE ROLE service LOGIN; GRANT USAGE ON SCHEMA mainstay TO service";
    admin.batch_execute(role).await.unwrap();
    let mut login = support::config(postgres.server.address());
    login.user("service");
    let manager = deadpool_postgres::Manager::new(login, tokio_postgres::NoTls);
    let database = Database::new(deadpool_postgres::Pool::builder(manager).build().unwrap());
    database.migrate().await.unwrap();
    let migrated = database.migrate_sagas().await;
    assert_matches!(migrated, Err(Error::NotMigrated(_)));

    let script = Tables::default().saga_script();
    let grant = "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mainstay TO service";
    for sql in [&script, grant, include_str!("first_release.sql")] {
        admin.batch_execute(sql).await.unwrap();
    }
    database.migrate_sagas().await.unwrap();
    let sagas = spawn(empty(), &PostgresLog::new(&database), config());
    let started = sagas.start("running", 7).await.unwrap();
    assert_eq!(started.outcome().await.unwrap(), Ended::Done(8));
    let ended = sagas.outcome("unreadable").await.unwrap();
    assert_matches!(ended, Ended::Stuck(_));
    assert!(sagas.retry("stuck").await.unwrap());
    let ended = sagas.outcome("stuck").await.unwrap();
    assert_matches!(ended, Ended::Undone(cause) if cause.reason() == "no funds");
}

#[tokio::test]
async fn tables_of_the_first_release_work_and_are_migrated() {
    let postgres = Postgres::start().await;
    let admin = postgres.pool().get().await.unwrap();
    let first = include_str!("../../sql/sagas/1.sql");
    for sql in [
        "CREATE SCHEMA mainstay",
        first,
        include_str!("first_release.sql"),
    ] {
        admin.batch_execute(sql).await.unwrap();
    }
    let database = Database::new(postgres.pool());
    let log = PostgresLog::new(&database);
    mainstay_saga::log::check(&log).await.unwrap();
    let rows = "SELECT string_agg(s::text, ' ' ORDER BY id, name) FROM mainstay.sagas s";
    let rows = async || -> String { admin.query_one(rows, &[]).await.unwrap().get(0) };
    let before = rows().await;
    for _ in 0..2 {
        database.migrate_sagas().await.unwrap();
        assert_eq!(
            count(&admin, "pg_indexes WHERE tablename = 'sagas'").await,
            6
        );
    }
    assert_eq!(rows().await, before);

    let sagas = spawn(empty(), &log, config());
    assert_eq!(sagas.outcome("running").await.unwrap(), Ended::Done(8));
    assert_matches!(sagas.outcome("unreadable").await, Ok(Ended::Stuck(_)));
    let stuck = sagas.list(Status::Stuck, None, 9).await.unwrap();
    assert_eq!(stuck.len(), 2);
    // Of several operators who act at once, one succeeds.
    for saga in stuck {
        let settle = |order| sagas.settle(saga.id(), saga.revision(), Settled::Done(order));
        let settled = try_join_all((0..8).map(settle)).await.unwrap();
        let accepted: Vec<_> = (0..).zip(settled).filter(|(_, is)| *is).collect();
        assert_eq!(accepted.len(), 1);
        assert_eq!(
            sagas.outcome(saga.id()).await.unwrap(),
            Ended::Done(accepted[0].0)
        );
    }
}

async fn set_level(client: &Client, level: &str) {
    let set = format!("SET TRANSACTION ISOLATION LEVEL {level}");
    client.batch_execute(&set).await.unwrap();
}

#[tokio::test]
async fn staged_saga_starts_once_and_only_after_a_commit() {
    let (postgres, database) = server(&[]).await;
    let log = PostgresLog::new(&database);
    let sagas = spawn(empty(), &log, config());
    let saga = |id: &str, order| sagas.prepare(id, order).unwrap();
    let mut client = postgres.pool().get().await.unwrap();
    for level in LEVELS {
        for (is_new, commits) in [(true, false), (true, true), (false, true)] {
            let transaction = client.transaction().await.unwrap();
            set_level(transaction.client(), level).await;
            let staged = log.stage(&transaction, saga(level, 7)).await;
            assert_eq!(staged.unwrap(), is_new);
            assert_eq!(sagas.outcome(level).await.is_err(), is_new);
            if commits {
                transaction.commit().await.unwrap();
                assert_eq!(sagas.outcome(level).await.unwrap(), Ended::Done(7));
            }
        }
    }

    // The order must not commit without its saga, even if the handler ignores the error.
    let mut transaction = client.transaction().await.unwrap();
    let insert = "INSERT INTO effects VALUES (1, 'order', 1)";
    transaction.batch_execute(insert).await.unwrap();
    let nested = transaction.transaction().await.unwrap();
    let staged = log.stage(&nested, saga(LEVELS[0], 8)).await;
    assert_matches!(staged, Err(Error::OtherInput));
    nested.rollback().await.ok();
    transaction.commit().await.ok();
    assert_eq!(count(&client, "effects").await, 0);

    let pool = sqlx_pool(postgres.server.address(), 2);
    let mut transaction = pool.begin().await.unwrap();
    let staged = log.stage_sqlx_0_9(&mut transaction, saga("sqlx", 1)).await;
    assert!(staged.unwrap());
    let call = log.stage_call(saga("any", 2));
    let (sql, arguments) = (call.sql(), call.arguments().into_iter());
    let query = arguments.fold(
        sqlx::query(sqlx::AssertSqlSafe(sql)),
        sqlx::query::Query::bind,
    );
    query.execute(&mut *transaction).await.unwrap();
    transaction.commit().await.unwrap();
    assert_eq!(sagas.outcome("sqlx").await.unwrap(), Ended::Done(1));
    assert_eq!(sagas.outcome("any").await.unwrap(), Ended::Done(2));

    // Another service shares the table, and has the same id.
    let other = mainstay_saga::Saga::new("other", 1).then("add", async |_, n: i32| Ok(n + 1));
    let other = Runner::new(other, log, config()).unwrap();
    let ended = other.start("any", 5).await.unwrap().outcome().await;
    assert_eq!(ended.unwrap(), Ended::Done(6));
}
