//! Both drivers with a pool of one connection, and connections that are lent inside a transaction.

use std::assert_matches;
use std::time::Duration;

use mainstay::coordination::{FencingToken, LeaseStore as _};
use mainstay::idempotency::Store as _;
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::replicas::{Position, ReplicaDriver, Replicas, ReplicasConfig};
use mainstay_postgres::saga::{Barrier, Verdict};
use mainstay_postgres::{Database, Driver, Error, PostgresLease, PostgresStore};
use sqlx::Executor as _;
use test_support::Events;
use tokio::time::timeout;

use super::support::{Postgres, pool};
use super::{claim, count, record, sqlx_pool, timing};

/// The caller holds the only connection of the pool.
async fn lease_is_granted_beside_the_pool<P: Driver>(database: &Database<P>, name: &str) {
    let mut lease = PostgresLease::new(database, name)
        .unwrap()
        .timing(timing(60));
    let acquired = timeout(Duration::from_secs(40), lease.acquire(None)).await;
    acquired.unwrap().unwrap();
}

#[tokio::test]
async fn deadpool_stores_keys_and_keeps_leases() {
    let postgres = Postgres::start().await;
    let pool = pool(postgres.server.address(), 1);
    let database = Database::new(pool.clone()).prepared();
    database.migrate().await.unwrap();
    let (store, claim) = (PostgresStore::new(&database), claim());
    store.claim(&claim).await.unwrap();

    let mut client = pool.get().await.unwrap();
    lease_is_granted_beside_the_pool(&database, "a").await;
    let transaction = client.transaction().await.unwrap();
    let finished = store.finish_in(&transaction, &claim, record("1"));
    finished.await.unwrap();
    transaction.commit().await.unwrap();
    drop(client);
    assert_eq!(store.stored(&claim).await.unwrap(), Some(record("1")));
}

#[tokio::test]
async fn transactions_of_sqlx_finish_fence_and_stage() {
    let postgres = Postgres::start().await;
    let pool = sqlx_pool(postgres.server.address(), 1);
    let database = Database::new(pool.clone());
    database.migrate().await.unwrap();
    database.migrate_sagas().await.unwrap();
    let (store, outbox) = (PostgresStore::new(&database), Outbox::new(&database));
    let barrier = Barrier::new(&database, "stock").unwrap();
    let lease = PostgresLease::new(&database, "a").unwrap();
    let mut lease = lease.timing(timing(60));
    let (fence, token) = (lease.fence(), lease.acquire(None).await.unwrap().token);
    let claim = claim();
    store.claim(&claim).await.unwrap();

    let mut open = pool.begin().await.unwrap();
    lease_is_granted_beside_the_pool(&Database::new(pool.clone()), "b").await;
    fence.check_sqlx_0_9(&mut open, token).await.unwrap();
    let staged = outbox.stage_sqlx_0_9(&mut open, Message::new("paid", "1"));
    staged.await.unwrap();
    let verdict = barrier.run_sqlx_0_9(&mut open, "a").await.unwrap();
    assert_eq!(verdict, Verdict::Act);
    assert!(barrier.undo_sqlx_0_9(&mut open, "a").await.unwrap());
    barrier.decline_sqlx_0_9(&mut open, "b").await.unwrap();
    let finished = store.finish_in_sqlx_0_9(&mut open, &claim, record("1"));
    finished.await.unwrap();
    open.commit().await.unwrap();
    assert_eq!(store.stored(&claim).await.unwrap(), Some(record("1")));

    let mut open = pool.begin().await.unwrap();
    let staged = outbox.stage_sqlx_0_9(&mut open, Message::new("paid", "2"));
    staged.await.unwrap();
    let stale = FencingToken::from_number(u64::MAX).unwrap();
    let checked = fence.check_sqlx_0_9(&mut open, stale).await;
    assert_matches!(checked, Err(Error::Stale));
    open.commit().await.unwrap();

    let db = Replicas::new(pool, [], ReplicasConfig::default()).unwrap();
    let (mut seen, select) = (
        Position::default(),
        "SELECT count(*) FROM mainstay.outbox_messages",
    );
    let messages = db.read(&mut seen, async |connection| {
        let count = sqlx::query_scalar::<_, i64>(select);
        count.fetch_one(connection).await
    });
    assert_eq!(messages.await.unwrap(), 1);
}

#[tokio::test]
async fn connection_lent_inside_a_transaction_is_reported() {
    let postgres = Postgres::start().await;
    let logs = Events::capture();
    let database = Database::new(sqlx_pool(postgres.server.address(), 1));
    database.migrate().await.unwrap();
    let admin = postgres.pool().get().await.unwrap();
    admin.batch_execute("CREATE TABLE rows ()").await.unwrap();
    let leak = "BEGIN; INSERT INTO rows DEFAULT VALUES";

    let pool = sqlx_pool(postgres.server.address(), 1);
    pool.execute(leak).await.unwrap();
    let db = Replicas::new(pool, [], ReplicasConfig::default()).unwrap();
    let (mut seen, nothing) = (Position::default(), async |_: &mut _| Ok::<_, Error>(()));
    let written = db.write(&mut seen, nothing).await;
    assert_matches!(written, Err(Error::OpenTransaction));
    assert_eq!(logs.warnings_with("which is rolled back").len(), 1);
    assert_eq!(count(&admin, "rows").await, 0);
    db.write(&mut seen, nothing).await.unwrap();

    let pool = sqlx_pool(postgres.server.address(), 1);
    pool.execute(leak).await.unwrap();
    let store = PostgresStore::new(&Database::new(pool));
    for _ in 0..2 {
        store.claim(&claim()).await.unwrap();
    }
    assert_eq!(logs.warnings_with("which is rolled back").len(), 2);
    assert_eq!(count(&admin, "rows").await, 0);
}

/// A handler has sent `BEGIN` and a debit, and has ended before the credit.
#[tokio::test]
async fn unfinished_transaction_of_a_user_is_rolled_back() {
    async fn use_next<P: ReplicaDriver>(pool: P, user: &str) {
        let database = Database::new(pool.clone());
        if user == "replicas" {
            let servers = Replicas::new(pool, [], ReplicasConfig::default()).unwrap();
            let nothing = async |_: &mut _| Ok::<_, Error>(());
            let written = servers.write(&mut Position::default(), nothing).await;
            assert_matches!(written, Err(Error::OpenTransaction));
        } else if user == "migration" {
            database.migrate().await.unwrap();
        } else if user == "prepared keys" {
            let store = PostgresStore::new(&database.prepared());
            store.purge(&claim().key).await.unwrap();
        } else {
            let store = PostgresStore::new(&database);
            store.purge(&claim().key).await.unwrap();
        }
    }

    let postgres = Postgres::start().await;
    postgres.database().await;
    let logs = Events::capture();
    let admin = postgres.pool().get().await.unwrap();
    admin.batch_execute("CREATE TABLE debits ()").await.unwrap();
    let deadpool = pool(postgres.server.address(), 1);
    let sqlx = sqlx_pool(postgres.server.address(), 1);
    let halves = [
        "BEGIN; INSERT INTO debits DEFAULT VALUES",
        "BEGIN; INSERT INTO debits DEFAULT VALUES; SAVEPOINT nested",
        "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO debits DEFAULT VALUES",
    ];
    let mut cases = 0;
    for half in halves {
        for user in ["keys", "prepared keys", "migration", "replicas"] {
            let client = deadpool.get().await.unwrap();
            client.batch_execute(half).await.unwrap();
            drop(client);
            use_next(deadpool.clone(), user).await;
            sqlx.execute(half).await.unwrap();
            use_next(sqlx.clone(), user).await;
            cases += 2;
            assert_eq!(count(&admin, "debits").await, 0, "{user}: {half}");
            assert_eq!(
                logs.warnings_with("which is rolled back").len(),
                cases,
                "{user}"
            );
        }
    }
}

#[tokio::test]
async fn failed_operation_commits_no_lent_transaction() {
    let postgres = Postgres::start().await;
    let (logs, admin) = (Events::capture(), postgres.pool().get().await.unwrap());
    admin.batch_execute("CREATE TABLE rows ()").await.unwrap();
    let pool = sqlx_pool(postgres.server.address(), 1);
    // Each operation fails, because the tables are missing.
    let store = PostgresStore::new(&Database::new(pool.clone()));
    for level in ["READ COMMITTED", "SERIALIZABLE"] {
        let leak = format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO rows DEFAULT VALUES");
        pool.execute(sqlx::AssertSqlSafe(leak)).await.unwrap();
        store.claim(&claim()).await.unwrap_err();
        assert_eq!(count(&admin, "rows").await, 0);
    }
    assert_eq!(logs.warnings_with("which is rolled back").len(), 2);

    let failed = pool.execute("BEGIN; SELECT 1 / 0").await;
    failed.unwrap_err();
    store.claim(&claim()).await.unwrap_err();
    assert_eq!(logs.warnings_with("which has failed").len(), 1);
}
