//! The service: it books a payment in PostgreSQL.

use std::fmt;
use std::time::Duration;

use deadpool_postgres::{BuildError, Manager, Pool, Runtime};
use mainstay::idempotency::{Claim, Execution, RecordValue, Stored};
use mainstay::trace::TraceContext;
use mainstay_postgres::{Database, PostgresStore};
use tokio_postgres::{Config, NoTls};
use tower::BoxError;

use crate::payment::{Payment, Receipt};

/// Two more than the bulkhead admits, so that claims and renewals of keys find a connection.
const CONNECTIONS: usize = crate::layers::CONCURRENCY as usize + 2;

/// The form of stored receipts. The ledger writes them and the idempotency layer replays them, so
/// both use this value.
pub(crate) const RECORDS: RecordValue = RecordValue::new();

#[derive(Debug)]
pub(crate) enum LedgerError {
    /// The payment breaks a rule of the ledger, such as an unknown account. It can never be booked.
    Invalid(String),
    /// The database has failed. The payment may be booked later.
    Database(BoxError),
}

impl LedgerError {
    fn database(error: impl Into<BoxError>) -> Self {
        Self::Database(error.into())
    }

    fn of_insert(error: tokio_postgres::Error) -> Self {
        // The classes 22 and 23 of PostgreSQL are wrong data and violated constraints.
        match error.as_db_error() {
            Some(cause) if matches!(cause.code().code().get(..2), Some("22" | "23")) => {
                Self::Invalid(cause.message().to_owned())
            }
            _ => Self::database(error),
        }
    }
}

impl fmt::Display for LedgerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(reason) => write!(f, "the payment is invalid: {reason}"),
            Self::Database(error) => write!(f, "the database has failed: {error}"),
        }
    }
}

impl std::error::Error for LedgerError {}

#[derive(Clone)]
pub(crate) struct Ledger {
    pool: Pool,
    keys: PostgresStore<Pool>,
}

impl Ledger {
    pub(crate) async fn connect(url: &str) -> Result<Self, BoxError> {
        let mut server: Config = url.parse()?;
        // A migration may take long, or wait for that of another consumer. So it has no time limit.
        migrate(new_pool(server.clone())?).await?;

        // A timeout does not stop a query. Only the database can.
        let own_options = server.get_options().unwrap_or_default();
        server.options(format!("-c statement_timeout=2s {own_options}"));
        let pool = new_pool(server)?;
        let keys = PostgresStore::new(&Database::new(pool.clone()));
        Ok(Self { pool, keys })
    }

    pub(crate) const fn keys(&self) -> &PostgresStore<Pool> {
        &self.keys
    }

    /// Commits the entry and the stored receipt together. So it is safe to run this again after any
    /// failure: of all attempts with one key, in all processes, only one can commit.
    pub(crate) async fn book(self, payment: Payment) -> Result<Receipt, LedgerError> {
        let execution =
            Execution::current().ok_or_else(|| LedgerError::database("the call has no key"))?;
        let mut client = self.pool.get().await.map_err(LedgerError::database)?;
        let transaction = client.transaction().await.map_err(LedgerError::database)?;

        let trace_id = TraceContext::current().map(|trace| trace.trace_id().to_string());
        let insert = "INSERT INTO entries (payment, account, cents, trace_id)
            VALUES ($1, $2, $3, $4) RETURNING id";
        let row = transaction
            .query_one(
                insert,
                &[&payment.id, &payment.account, &payment.cents, &trace_id],
            )
            .await
            .map_err(LedgerError::of_insert)?;
        let receipt = Receipt {
            payment: payment.id,
            entry: row.get(0),
        };

        let claim = execution.claim();
        let record = RECORDS.record(&receipt);
        match self.keys.finish_in(&transaction, claim, record).await {
            Ok(()) => {
                transaction.commit().await.map_err(LedgerError::database)?;
                Ok(receipt)
            }
            // An earlier attempt has committed, and the reply to its commit was lost.
            Err(mainstay_postgres::Error::AlreadyFinished) => {
                drop(transaction); // rolls this attempt's entry back
                drop(client); // frees the connection, because `stored` takes one from the pool
                self.stored(claim).await.map_err(LedgerError::Database)
            }
            Err(error) => Err(LedgerError::database(error)),
        }
    }

    async fn stored(&self, claim: &Claim) -> Result<Receipt, BoxError> {
        match self.keys.stored(claim).await? {
            Some(Stored::Record(record)) => Ok(RECORDS.read(&record)?),
            _ => Err("the key has no receipt".into()),
        }
    }
}

fn new_pool(server: Config) -> Result<Pool, BuildError> {
    Pool::builder(Manager::new(server, NoTls))
        .max_size(CONNECTIONS)
        .runtime(Runtime::Tokio1)
        .create_timeout(Some(Duration::from_secs(5)))
        .build()
}

async fn migrate(pool: Pool) -> Result<(), BoxError> {
    Database::new(pool.clone()).migrate().await?;
    // The lock lets several consumers start at once.
    let schema = concat!(
        "SELECT pg_advisory_xact_lock(1);",
        include_str!("../schema.sql")
    );
    Ok(pool.get().await?.batch_execute(schema).await?)
}
