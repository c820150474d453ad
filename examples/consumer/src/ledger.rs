//! The service: it books a payment in PostgreSQL.

use std::fmt;

use deadpool_postgres::{Pool, Transaction};
use mainstay::idempotency::{Claim, Execution, RecordValue, Stored};
use mainstay::trace::TraceContext;
use mainstay_postgres::{Database, PostgresStore};
use tower::BoxError;

use crate::payment::{Payment, Receipt};
use crate::pool::pool;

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
        // These classes are wrong data, violated constraints, and an id too long for its index.
        match error.as_db_error() {
            Some(cause) if matches!(cause.code().code().get(..2), Some("22" | "23" | "54")) => {
                Self::Invalid(cause.message().to_owned())
            }
            Some(cause) => Self::database(cause.clone()), // `error` would print only "db error"
            None => Self::database(error),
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
        let pool = pool(url, CONNECTIONS)?;
        let database = Database::new(pool.clone());
        database.migrate().await?;
        create_tables(&pool).await?;
        let keys = PostgresStore::new(&database);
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

        let receipt = Receipt {
            entry: enter(&transaction, &payment).await?,
            payment: payment.id,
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

/// Returns the payment's entry. A duplicate that arrives after its key has expired gets the first.
async fn enter(transaction: &Transaction<'_>, payment: &Payment) -> Result<i64, LedgerError> {
    let Payment {
        id, account, cents, ..
    } = payment;
    let trace_id = TraceContext::current().map(|trace| trace.trace_id().to_string());
    let insert = "INSERT INTO entries (payment, account, cents, trace_id)
        VALUES ($1, $2, $3, $4) ON CONFLICT (payment) DO NOTHING RETURNING id";
    let new = transaction
        .query_opt(insert, &[id, account, cents, &trace_id])
        .await;
    if let Some(row) = new.map_err(LedgerError::of_insert)? {
        return Ok(row.get(0));
    }
    let select = "SELECT id FROM entries WHERE payment = $1 AND account = $2 AND cents = $3";
    let first = transaction.query_opt(select, &[id, account, cents]).await;
    match first.map_err(LedgerError::database)? {
        Some(row) => Ok(row.get(0)),
        None => Err(LedgerError::Invalid("another payment has its id".into())),
    }
}

async fn create_tables(pool: &Pool) -> Result<(), BoxError> {
    // The lock lets several consumers start at once. The wait for it has no time limit.
    let schema = concat!(
        "SET LOCAL statement_timeout = 0; SELECT pg_advisory_xact_lock(1);",
        include_str!("../schema.sql")
    );
    Ok(pool.get().await?.batch_execute(schema).await?)
}
