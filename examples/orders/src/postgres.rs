//! The stores in PostgreSQL, which all replicas share.

use std::time::Duration;

use mainstay::coordination::{ElectionConfig, FencingToken, LeaderElection};
use mainstay_postgres::outbox::{Delivery, Message, Outbox, Relay, RelayConfig};
use mainstay_postgres::saga::PostgresLog;
use mainstay_postgres::{Database, Fence, PostgresLease, PostgresStore};
use mainstay_saga::StepError;
use sqlx::error::DatabaseError;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool};
use tokio::time::{sleep, timeout};
use tower::{BoxError, service_fn};

use crate::LEASE;
use crate::checkout::{Books, Order};
use crate::clients::Provider;
use crate::service::{Service, Stores};

/// The size of each replica's pool. The limits on requests and on running sagas follow it. The
/// server's `max_connections` must cover all replicas, and two more for each, which renew leases.
pub(crate) const CONNECTIONS: u32 = 10;

/// The longest wait for a connection. A much shorter one would throw slow logins away.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the service until SIGTERM or Ctrl-C.
pub(crate) async fn run(service: Service, url: &str) -> Result<(), BoxError> {
    let pool = connect(url).await?;
    // Remove `prepared` behind a pooler that has no prepared statements, such as an old PgBouncer.
    let database = Database::new(pool.clone()).prepared();
    database.migrate().await?;
    database.migrate_sagas().await?;
    pool.execute(include_str!("../schema.sql")).await?;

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
    Ok(PgPoolOptions::new()
        .max_connections(CONNECTIONS)
        .acquire_timeout(CONNECT_TIMEOUT)
        .connect_lazy_with(options))
}

async fn log_in(options: &PgConnectOptions) -> Result<(), BoxError> {
    let Ok(login) = timeout(CONNECT_TIMEOUT, PgConnection::connect_with(options)).await else {
        return Err(format!("no response within {CONNECT_TIMEOUT:?}").into());
    };
    login?.close().await?;
    Ok(())
}

/// Sends one message of the outbox. After a crash it is sent again, with the same id.
async fn deliver(broker: Provider, delivery: Delivery) -> Result<(), BoxError> {
    let json = delivery.message().payload().to_vec();
    broker.put(delivery.id(), json).await?.error_for_status()?;
    Ok(())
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
        let item = sqlx::query_scalar("SELECT item FROM orders WHERE id = $1")
            .bind(id)
            .fetch_optional(&self.pool)
            .await?;
        Ok(item)
    }

    async fn book(&self, id: &str, order: &Order) -> Result<(), StepError> {
        let mut transaction = self.pool.begin().await?;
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
            self.outbox
                .stage_sqlx_0_9(&mut transaction, message)
                .await?;
        }
        transaction.commit().await?;
        Ok(())
    }

    async fn sum_up(&self, token: FencingToken) -> Result<(), BoxError> {
        let mut transaction = self.pool.begin().await?;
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

/// Declines an order whose values PostgreSQL cannot store (SQLSTATE class 22). No attempt can book
/// it, so the customer gets a refund. Any other error may pass, and the booking is retried.
fn decline_invalid_values(error: sqlx::Error) -> StepError {
    let code = error.as_database_error().and_then(DatabaseError::code);
    if code.is_some_and(|code| code.starts_with("22")) {
        StepError::declined_for_good(error)
    } else {
        error.into()
    }
}
