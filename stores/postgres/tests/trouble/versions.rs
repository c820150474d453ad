//! The newer versions of the drivers, and the bounds that programs rely on.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use mainstay::coordination::{FencingToken, LeaseStore as _};
use mainstay::idempotency::Store as _;
use mainstay_postgres::outbox::{Message, Outbox};
use mainstay_postgres::replicas::{Position, ReplicaDriver, Replicas, ReplicasConfig};
use mainstay_postgres::saga::{Barrier, Verdict};
use mainstay_postgres::{Database, Driver, Error, Pool, PostgresLease, PostgresStore};
use sqlx_0_9::postgres::PgPoolOptions;
use sqlx_0_9::{Executor as _, PgPool};
use tokio::time::timeout;

use super::support::events::Events;
use super::support::{Postgres, config, pool};
use super::{claim, count, record, sqlx_pool, timing};

fn newer_sqlx_pool(postgres: &Postgres, size: u32) -> PgPool {
    let url = format!("postgres://postgres@{}/postgres", postgres.server.address());
    let options = PgPoolOptions::new().max_connections(size);
    options.connect_lazy(&url).unwrap()
}

/// The caller holds the only connection of the pool.
async fn lease_is_granted_beside_the_pool<P: Driver>(database: &Database<P>, name: &str) {
    let mut lease = PostgresLease::new(database, name)
        .unwrap()
        .timing(timing(60));
    let acquired = timeout(Duration::from_secs(40), lease.acquire(None)).await;
    acquired.unwrap().unwrap();
}

#[tokio::test]
async fn deadpool_0_15_stores_keys_and_keeps_leases() {
    let postgres = Postgres::start().await;
    let config = config(postgres.server.address());
    let manager = deadpool_postgres_0_15::Manager::new(config, tokio_postgres::NoTls);
    let pool = deadpool_postgres_0_15::Pool::builder(manager).max_size(1);
    let pool = pool.build().unwrap();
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
async fn transactions_of_sqlx_0_9_finish_fence_and_stage() {
    let postgres = Postgres::start().await;
    let pool = newer_sqlx_pool(&postgres, 1);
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
    assert!(matches!(checked, Err(Error::Stale)), "{checked:?}");
    open.commit().await.unwrap();

    let db = Replicas::new(pool, [], ReplicasConfig::default()).unwrap();
    let (mut seen, select) = (
        Position::default(),
        "SELECT count(*) FROM mainstay.outbox_messages",
    );
    let messages = db.read(&mut seen, async |connection| {
        let count = sqlx_0_9::query_scalar::<_, i64>(select);
        count.fetch_one(connection).await
    });
    assert_eq!(messages.await.unwrap(), 1);
}

/// A `BEGIN` that the driver does not track is what a cancelled `begin` of `sqlx` 0.8 leaves.
#[tokio::test]
async fn connection_lent_inside_a_transaction_is_reported() {
    let postgres = Postgres::start().await;
    let logs = Events::capture();
    let database = Database::new(newer_sqlx_pool(&postgres, 1));
    database.migrate().await.unwrap();
    let admin = postgres.pool().get().await.unwrap();
    admin.batch_execute("CREATE TABLE rows ()").await.unwrap();
    let leak = "BEGIN; INSERT INTO rows DEFAULT VALUES";

    let pool = sqlx_pool(postgres.server.address(), 1);
    sqlx::Executor::execute(&pool, leak).await.unwrap();
    let db = Replicas::new(pool, [], ReplicasConfig::default()).unwrap();
    let (mut seen, nothing) = (Position::default(), async |_: &mut _| Ok::<_, Error>(()));
    let written = db.write(&mut seen, nothing).await;
    assert!(
        matches!(written, Err(Error::OpenTransaction)),
        "{written:?}"
    );
    assert_eq!(logs.warnings("which is committed"), 1);
    assert_eq!(count(&admin, "rows").await, 1);
    db.write(&mut seen, nothing).await.unwrap();

    let pool = sqlx_pool(postgres.server.address(), 1);
    sqlx::Executor::execute(&pool, leak).await.unwrap();
    let store = PostgresStore::new(&Database::new(pool));
    for _ in 0..2 {
        store.claim(&claim()).await.unwrap();
    }
    assert_eq!(logs.warnings("which is committed"), 2);
    assert_eq!(count(&admin, "rows").await, 2);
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
            assert!(matches!(written, Err(Error::OpenTransaction)));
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
    let sqlx = newer_sqlx_pool(&postgres, 1);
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
            assert_eq!(logs.warnings("which is rolled back"), cases, "{user}");
        }
    }
}

#[tokio::test]
async fn rows_of_a_lent_transaction_outlast_a_failed_operation() {
    let postgres = Postgres::start().await;
    let (logs, admin) = (Events::capture(), postgres.pool().get().await.unwrap());
    admin.batch_execute("CREATE TABLE rows ()").await.unwrap();
    let pool = sqlx_pool(postgres.server.address(), 1);
    // Each operation fails, because the tables are missing.
    let store = PostgresStore::new(&Database::new(pool.clone()));
    for (level, rows) in [("READ COMMITTED", 1), ("SERIALIZABLE", 2)] {
        let leak = format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO rows DEFAULT VALUES");
        sqlx::Executor::execute(&pool, &*leak).await.unwrap();
        store.claim(&claim()).await.unwrap_err();
        assert_eq!(count(&admin, "rows").await, rows);
    }
    assert_eq!(logs.warnings("which is committed"), 2);

    let failed = sqlx::Executor::execute(&pool, "BEGIN; SELECT 1 / 0").await;
    failed.unwrap_err();
    store.claim(&claim()).await.unwrap_err();
    assert_eq!(logs.warnings("which has failed"), 1);
}

#[test]
fn stores_are_as_unwind_safe_as_their_pool() {
    const fn is_safe<T: UnwindSafe + RefUnwindSafe>() {}

    #[derive(Clone)]
    struct Own;

    impl Pool for Own {
        type Connection = deadpool_postgres::Object;
        type Error = &'static str;

        async fn get(&self) -> Result<Self::Connection, Self::Error> {
            Err("empty")
        }
    }

    is_safe::<Database<Own>>();
    is_safe::<PostgresStore<Own>>();
    is_safe::<PostgresLease<Own>>();
    is_safe::<Outbox<Own>>();
}
