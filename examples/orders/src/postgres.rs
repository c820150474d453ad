//! The stores in PostgreSQL, which all replicas share.

use mainstay::coordination::{ElectionConfig, FencingToken, LeaderElection};
use mainstay::shutdown::Shutdown;
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::{Database, Fence, PostgresLease, PostgresStore, saga::PostgresLog};
use reqwest::Method;
use sqlx::{Executor as _, PgPool};
use tower::{BoxError, service_fn};

use crate::checkout::{Books, Order};
use crate::{LEASE, Service, clients::Remote};

#[derive(Clone)]
struct Tables(PgPool, Outbox<PgPool>, Fence);

pub(crate) async fn run(service: Service, url: &str) -> Result<(), BoxError> {
    let pool = PgPool::connect(url).await?;
    let database = Database::new(pool.clone()).prepared(); // not behind a pooler such as PgBouncer
    database.migrate().await?;
    database.migrate_sagas().await?;
    pool.execute(include_str!("../schema.sql")).await?;

    let (keys, log) = (PostgresStore::new(&database), PostgresLog::new(&database));
    let cleanup = keys.remove_expired_every(std::time::Duration::from_mins(1));
    let lease = PostgresLease::new(&database, "sales")?;
    let outbox = Outbox::named(&database, "orders")?;
    let books = Tables(pool, outbox.clone(), lease.fence());
    let election = LeaderElection::new("sales", lease, ElectionConfig::default())?;
    let broker = service.clients.broker.clone();
    let broker = service_fn(move |delivery| deliver(broker.clone(), delivery));
    let config = RelayConfig::default().lease(LEASE);
    let relay = Relay::new("broker", outbox, broker, config)?;
    let workers = |shutdown: Shutdown| {
        let shutdown = shutdown.worker("relay", |stop| relay.run(stop));
        shutdown.worker("cleanup", |stop| stop.cancels(cleanup))
    };
    service.run(books, keys, log, election, workers).await
}

async fn deliver(broker: Remote, delivery: Delivery) -> Result<(), BoxError> {
    let json = delivery.message().payload().to_vec();
    let response = broker.send(Method::PUT, delivery.id(), json).await?;
    Ok(response.error_for_status().map(drop)?)
}

impl Books for Tables {
    async fn book(&self, id: &str, order: &Order) -> Result<(), BoxError> {
        let mut transaction = self.0.begin().await?;
        let insert = "INSERT INTO orders VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
        let insert = sqlx::query(insert).bind(id).bind(&order.customer);
        let insert = insert.bind(&order.item).bind(order.cents);
        if insert.execute(&mut *transaction).await?.rows_affected() == 1 {
            let message = Message::new("booked", serde_json::to_vec(order)?);
            self.1.stage_sqlx_0_9(&mut transaction, message).await?;
        }
        Ok(transaction.commit().await?)
    }

    async fn sum_up(&self, token: FencingToken) -> Result<(), BoxError> {
        let mut transaction = self.0.begin().await?;
        self.2.check_sqlx_0_9(&mut transaction, token).await?;
        let sum =
            "INSERT INTO sales SELECT day, sum(cents) FROM orders WHERE day > current_date - 2
            GROUP BY day ON CONFLICT (day) DO UPDATE SET cents = excluded.cents";
        sqlx::query(sum).execute(&mut *transaction).await?;
        Ok(transaction.commit().await?)
    }
}
