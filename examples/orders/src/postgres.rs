//! The stores in PostgreSQL, which all replicas share.

use std::time::Duration;

use mainstay::coordination::{ElectionConfig, FencingToken, LeaderElection};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Fence, PostgresLease, PostgresStore};
use mainstay_saga::StepError;
use sqlx::error::DatabaseError;
use sqlx::pool::PoolConnection;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool, Postgres};
use tokio::time::{sleep, timeout};
use tower::{BoxError, service_fn};

use crate::LEASE;
use crate::checkout::{Books, Order};
use crate::clients::Provider;
use crate::pool::{STATEMENT, WAIT, pool};
use crate::service::{Service, Stores};

/// The size of each replica's pool. The limits on requests and on running sagas are derived from
/// it. The server's `max_connections` must cover all replicas, and two more for each, which renew
/// leases.
pub(crate) const CONNECTIONS: u32 = 10;

/// The longest time for a query or a transaction of the books. Without a limit, a connection that
/// has gone silent would keep its locks and its slot in the pool.
const QUERY_TIMEOUT: Duration = STATEMENT;

/// Runs the service until SIGTERM or Ctrl-C.
pub(crate) async fn run(service: Service, url: &str) -> Result<(), BoxError> {
    let pool = connect(url).await?;
    let database = Database::new(pool.clone())
        // sqlx prepares the queries below too, so a pooler must support prepared statements anyway.
        .prepared()
        // Lets orders share commits. Remove it if a hook of your pool sets the caller's tenant.
        .shared_connections();
    database.migrate().await?;
    database.migrate_sagas().await?;
    pool.execute(include_str!("../schema.sql")).await?;

    // The store shares the handlers' pool, so a long wait for it causes a 503 or a second run. The
    // saga makes both harmless. For other handlers, give the store a separate pool.
    let keys = PostgresStore::new(&database);
    let cleanup = keys.remove_expired_every(Duration::from_mins(1));

    let outbox = Outbox::named(&database, "orders")?;
    let broker = service.clients.broker.clone();
    let relay = Relay::new(
        "broker",
        outbox.clone(),
        service_fn(move |delivery| deliver(broker.clone(), delivery)),
        RelayConfig::default().lease(LEASE),
    )?;

    let lease = PostgresLease::new(&database, "sales")?;
    let stores = Stores {
        books: Tables {
            pool,
            outbox,
            fence: lease.fence(),
        },
        idempotency_keys: keys,
        saga_log: PostgresLog::new(&database),
        election: LeaderElection::new("sales", lease, ElectionConfig::default())?,
    };
    service
        .start(stores)
        .await?
        .worker("relay", |stop| relay.run(stop))
        .worker("cleanup", |stop| stop.cancels(cleanup))
        .run()
        .await?;
    Ok(())
}

/// Waits until the database accepts a login, because it may start later than the service. The ports
/// stay closed until then. Return the error instead if your supervisor should restart the process.
async fn connect(url: &str) -> Result<PgPool, BoxError> {
    let options: PgConnectOptions = url
        .parse()
        .map_err(|error| format!("DATABASE_URL is invalid: {error}"))?;
    // The pool would retry too, but silently, and its timeout would hide the cause.
    while let Err(error) = log_in(&options).await {
        tracing::warn!(
            host = options.get_host(),
            port = options.get_port(),
            %error,
            "cannot reach the database; trying again"
        );
        sleep(Duration::from_secs(2)).await;
    }
    pool(url, CONNECTIONS)
}

async fn log_in(options: &PgConnectOptions) -> Result<(), BoxError> {
    let Ok(login) = timeout(WAIT, PgConnection::connect_with(options)).await else {
        return Err(format!("no response within {WAIT:?}").into());
    };
    login?.close().await?;
    Ok(())
}

/// Sends one message of the outbox. After a crash it is sent again, with the same id.
async fn deliver(broker: Provider, delivery: Delivery) -> Result<(), BoxError> {
    let json = delivery.message().payload().to_vec();
    broker.publish(delivery.id(), json).await
}

/// The tables of `schema.sql`.
#[derive(Clone)]
struct Tables {
    pool: PgPool,
    outbox: Outbox<PgPool>,
    fence: Fence,
}

impl Books for Tables {
    async fn booked_item(&self, id: &str) -> Result<Option<String>, BoxError> {
        // Always on the primary: a read replica may not have the booking yet.
        let mut borrowed = Borrowed::acquire(&self.pool).await?;
        let item = sqlx::query_scalar("SELECT item FROM orders WHERE id = $1")
            .bind(id)
            .fetch_optional(&mut *borrowed.connection);
        Ok(timeout(QUERY_TIMEOUT, item).await??)
    }

    async fn book(&self, id: &str, order: &Order) -> Result<(), StepError> {
        let mut borrowed = Borrowed::acquire(&self.pool).await?;
        let booking = self.book_on(&mut borrowed.connection, id, order);
        timeout(QUERY_TIMEOUT, booking).await?
    }

    async fn sum_up(&self, token: FencingToken) -> Result<(), BoxError> {
        let mut borrowed = Borrowed::acquire(&self.pool).await?;
        let summing = self.sum_up_on(&mut borrowed.connection, token);
        timeout(QUERY_TIMEOUT, summing).await?
    }
}

impl Tables {
    async fn book_on(
        &self,
        connection: &mut PgConnection,
        id: &str,
        order: &Order,
    ) -> Result<(), StepError> {
        let mut transaction = connection.begin().await?;
        let inserted = sqlx::query(
            "INSERT INTO orders (id, customer, item, cents) VALUES ($1, $2, $3, $4)
             ON CONFLICT (id) DO NOTHING",
        )
        .bind(id)
        .bind(&order.customer)
        .bind(&order.item)
        .bind(order.cents)
        .execute(&mut *transaction)
        .await
        .map_err(decline_invalid_values)?;

        // In the same transaction, so that the message is sent if and only if the order is booked.
        if inserted.rows_affected() == 1 {
            let message = Message::new("booked", serde_json::to_vec(order)?);
            // The suffix is the version of sqlx. Each driver has its own method.
            self.outbox
                .stage_sqlx_0_9(&mut transaction, message)
                .await?;
        }
        transaction.commit().await?;
        Ok(())
    }

    async fn sum_up_on(
        &self,
        connection: &mut PgConnection,
        token: FencingToken,
    ) -> Result<(), BoxError> {
        let mut transaction = connection.begin().await?;
        // A former leader that has hung must not overwrite the sums of its successor.
        self.fence.check_sqlx_0_9(&mut transaction, token).await?;
        sqlx::query(
            "INSERT INTO sales (day, cents)
             SELECT day, sum(cents) FROM orders WHERE day >= current_date - 1 GROUP BY day
             ON CONFLICT (day) DO UPDATE SET cents = excluded.cents",
        )
        .execute(&mut *transaction)
        .await?;
        transaction.commit().await?;
        Ok(())
    }
}

/// A connection that returns to the pool, or is closed if it has gone silent.
struct Borrowed {
    connection: PoolConnection<Postgres>,
}

impl Borrowed {
    async fn acquire(pool: &PgPool) -> Result<Self, sqlx::Error> {
        let connection = pool.acquire().await?;
        Ok(Self { connection })
    }
}

/// After the pool's own test, sqlx pings a returning connection again, with no time limit. A
/// connection that goes silent just then would shrink the pool.
impl Drop for Borrowed {
    fn drop(&mut self) {
        // The plain drop of a connection spawns this same future. If our timeout drops it, the
        // connection is closed. sqlx hides the method from its docs, so check it in an upgrade.
        // `detach` after a timeout would miss a request that is cancelled before that timeout.
        let returning = self.connection.return_to_pool();
        tokio::spawn(timeout(QUERY_TIMEOUT, returning));
    }
}

/// Declines an order whose values PostgreSQL cannot store (SQLSTATE class 22). No attempt can book
/// it, so the customer gets a refund. Any other error may pass, and the booking is retried.
fn decline_invalid_values(error: sqlx::Error) -> StepError {
    let code = error.as_database_error().and_then(DatabaseError::code);
    if code.is_some_and(|code| code.starts_with("22")) {
        // "For good" also rules out a booking by an earlier attempt, which had the same values.
        StepError::declined_for_good(error)
    } else {
        error.into()
    }
}
