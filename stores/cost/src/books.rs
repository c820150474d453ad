//! The shop's own statements, for each driver.

use std::net::SocketAddr;

use mainstay_postgres::Driver;
use mainstay_postgres::outbox::{Message, Outbox};
use sqlx::Executor as _;
use sqlx::postgres::PgPoolOptions;
use tokio_postgres::NoTls;
use tower::BoxError;

/// The default of `sqlx`.
const POOL_SIZE: u8 = 10;
const CREATE: &str = "CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL)";
const INSERT: &str = "INSERT INTO orders VALUES ($1, $2) ON CONFLICT DO NOTHING";

type Done = Result<(), BoxError>;

/// A pool, with the statements of the shop.
pub trait Books: Driver {
    /// Creates a pool of ten connections, with the driver's defaults.
    fn pool_for(server: SocketAddr, database: &str) -> Result<Self, BoxError>;

    /// Creates the table of orders.
    fn create_table(&self) -> impl Future<Output = Done> + Send;

    /// Stores an order with no key, saga or message. This is the baseline.
    fn insert(&self, id: &str, item: &str) -> impl Future<Output = Done> + Send;

    /// Stores an order and its message in one transaction.
    fn book(
        &self,
        id: &str,
        item: &str,
        outbox: &Outbox<Self>,
    ) -> impl Future<Output = Done> + Send;
}

impl Books for sqlx::PgPool {
    fn pool_for(server: SocketAddr, database: &str) -> Result<Self, BoxError> {
        let options = PgPoolOptions::new().max_connections(POOL_SIZE.into());
        Ok(options.connect_lazy(&url(server, database))?)
    }

    async fn create_table(&self) -> Done {
        self.execute(CREATE).await?;
        Ok(())
    }

    async fn insert(&self, id: &str, item: &str) -> Done {
        let insert = sqlx::query(INSERT).bind(id).bind(item);
        insert.execute(self).await?;
        Ok(())
    }

    async fn book(&self, id: &str, item: &str, outbox: &Outbox<Self>) -> Done {
        let mut transaction = self.begin().await?;
        let insert = sqlx::query(INSERT).bind(id).bind(item);
        insert.execute(&mut *transaction).await?;
        let message = Message::new("booked", id.to_owned());
        outbox.stage_sqlx_0_9(&mut transaction, message).await?;
        Ok(transaction.commit().await?)
    }
}

impl Books for deadpool_postgres::Pool {
    fn pool_for(server: SocketAddr, database: &str) -> Result<Self, BoxError> {
        let manager = deadpool_postgres::Manager::new(url(server, database).parse()?, NoTls);
        Ok(Self::builder(manager).max_size(POOL_SIZE.into()).build()?)
    }

    async fn create_table(&self) -> Done {
        Ok(self.get().await?.batch_execute(CREATE).await?)
    }

    async fn insert(&self, id: &str, item: &str) -> Done {
        let client = self.get().await?;
        let insert = client.prepare_cached(INSERT).await?;
        client.execute(&insert, &[&id, &item]).await?;
        Ok(())
    }

    async fn book(&self, id: &str, item: &str, outbox: &Outbox<Self>) -> Done {
        let mut client = self.get().await?;
        let transaction = client.transaction().await?;
        let insert = transaction.prepare_cached(INSERT).await?;
        transaction.execute(&insert, &[&id, &item]).await?;
        let message = Message::new("booked", id.to_owned());
        outbox.stage(&transaction, message).await?;
        Ok(transaction.commit().await?)
    }
}

fn url(server: SocketAddr, database: &str) -> String {
    format!("postgres://postgres@{server}/{database}?sslmode=disable")
}
