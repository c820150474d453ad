//! A pool that picks the database of its caller's tenant gets each call in that caller's task.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{Manager, Object, PoolError};
use futures::future::{join, join_all};
use mainstay::coordination::LeaseStore as _;
use mainstay::idempotency::Store as _;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Pool, PostgresLease, PostgresStore};
use mainstay_saga::log::SagaLog as _;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{sleep, timeout};
use tokio_postgres::NoTls;
use tower::{BoxError, service_fn};

use super::support::{Postgres, config, pool};
use super::{claim, count, record};

tokio::task_local! {
    static TENANT: usize;
}

const HOUR: Duration = Duration::from_hours(1);

/// A database for each tenant. A task without a tenant gets the first.
#[derive(Clone)]
struct Tenants(Arc<[deadpool_postgres::Pool]>);

impl Pool for Tenants {
    type Connection = Object;
    type Error = PoolError;

    async fn get(&self) -> Result<Object, PoolError> {
        let tenant = TENANT.try_with(|tenant| *tenant).unwrap_or(0);
        self.0[tenant].get().await
    }
}

impl Tenants {
    async fn create(postgres: &Postgres) -> Self {
        let admin = postgres.pool().get().await.unwrap();
        let mut pools = Vec::new();
        for name in ["north", "south"] {
            let create = format!("CREATE DATABASE {name}");
            admin.batch_execute(&create).await.unwrap();
            let mut config = config(postgres.server.address());
            config.dbname(name);
            let pool = deadpool_postgres::Pool::builder(Manager::new(config, NoTls));
            let pool = pool.max_size(2).build().unwrap();
            let database = Database::new(pool.clone());
            database.migrate().await.unwrap();
            database.migrate_sagas().await.unwrap();
            pools.push(pool);
        }
        Self(pools.into())
    }

    async fn counts(&self, rows: &str) -> Vec<i64> {
        let count =
            async |pool: &deadpool_postgres::Pool| count(&pool.get().await.unwrap(), rows).await;
        join_all(self.0.iter().map(count)).await
    }
}

#[tokio::test]
async fn keys_leases_and_messages_stay_with_their_tenant() {
    let postgres = Postgres::start().await;
    let tenants = Tenants::create(&postgres).await;
    let database = Database::new(tenants.clone()).time_limit(HOUR);

    // Both databases have both keys, so a shared statement would finish both in the first one.
    let (store, claims) = (PostgresStore::new(&database), [claim(), claim()]);
    for (tenant, key) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let claimed = TENANT.scope(tenant, store.claim(&claims[key]));
        claimed.await.unwrap();
    }
    let finish = |tenant| TENANT.scope(tenant, store.finish(&claims[tenant], record("paid")));
    join_all([0, 1].map(finish)).await;
    let finished = "mainstay.idempotency WHERE lease_until IS NULL";
    assert_eq!(tenants.counts(finished).await, [1, 1]);

    for (tenant, name) in [(1, "first"), (1, "second"), (0, "third")] {
        let lease = PostgresLease::new(&database, name).unwrap();
        let mut lease = lease.timing(super::timing(60));
        TENANT.scope(tenant, lease.acquire(None)).await.unwrap();
    }
    assert_eq!(tenants.counts("mainstay.leases").await, [1, 2]);

    // The other tenant looks for sagas all the time, and would find no message in its database.
    let (sender, mut deliveries) = unbounded_channel();
    let broker = service_fn(move |sent: Delivery| ready(sender.send(sent).map_err(BoxError::from)));
    let settings = RelayConfig::default().poll_interval(Duration::from_millis(400));
    let relay = Relay::new("broker", Outbox::new(&database), broker, settings).unwrap();
    tokio::spawn(TENANT.scope(1, relay.run(pending())));
    let log = PostgresLog::new(&database);
    tokio::spawn(async move {
        loop {
            log.claim("checkout", 1, HOUR, 1).await.ok();
            sleep(Duration::from_millis(10)).await;
        }
    });
    sleep(Duration::from_secs(1)).await;
    let mut client = tenants.0[1].get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    let outbox = Outbox::new(&database);
    let staged = outbox.stage(&transaction, Message::new("paid", "")).await;
    transaction.commit().await.unwrap();
    let delivery = timeout(Duration::from_secs(30), deliveries.recv()).await;
    assert_eq!(delivery.unwrap().unwrap().id(), staged.unwrap());
}

/// The log's dedicated connection was not set up by the caller's hooks.
#[tokio::test]
async fn caller_reads_sagas_only_on_a_connection_of_the_pool() {
    let postgres = Postgres::start().await;
    postgres.database().await.migrate_sagas().await.unwrap();
    let pool = pool(postgres.server.address(), 1);
    let log = PostgresLog::new(&Database::new(pool.clone()));
    let _held = pool.get().await.unwrap();
    let (one, many) = join(log.get("checkout", "7"), log.stuck("checkout", 1)).await;
    assert!(one.is_err() && many.is_err(), "{one:?}, {many:?}");
}
