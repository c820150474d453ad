//! Checks a fencing token inside a transaction.

use std::time::Duration;

use mainstay::coordination::FencingToken;
use tokio_postgres::Transaction;

use crate::call::Argument;
use crate::server::millis;
use crate::{Call, Database, Driver, Error};

/// Keeps transactions of old terms from committing, in the database of the lease.
///
/// ```
/// # use mainstay::coordination::FencingToken;
/// # use mainstay_postgres::{Error, Fence};
/// # async fn pay(
/// #     mut client: deadpool_postgres::Object,
/// #     fence: Fence,
/// #     token: FencingToken,
/// # ) -> Result<(), Error> {
/// let transaction = client.transaction().await?;
/// fence.check(&transaction, token).await?;
/// transaction.execute("UPDATE invoices SET is_sent = true", &[]).await?;
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Fence {
    name: String,
    function: String,
    idle: Duration,
}

impl Fence {
    /// Compares tokens of the lease `name`. A service that gets a token with a request can use it
    /// without taking part in the election.
    pub fn new<P: Driver>(database: &Database<P>, name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            function: database.tables.sql("mainstay.fence"),
            idle: Duration::from_secs(5),
        }
    }

    /// Sets how long the transaction may be idle between two statements, from 1 ms. After that, the
    /// server ends it, so that a process that hangs does not block the next term. Default: 5 s, or
    /// the ttl for [`PostgresLease::fence`](crate::PostgresLease::fence).
    #[must_use]
    pub const fn idle(mut self, limit: Duration) -> Self {
        self.idle = limit;
        self
    }

    /// Checks that the term has not ended, and keeps a newer one from beginning until the
    /// transaction ends. Call it before the first write, in the **outermost** transaction. A
    /// rollback to a savepoint, such as that of a nested transaction, undoes a check that has
    /// passed in it: later writes are not fenced.
    ///
    /// If the transaction still runs half a ttl after the end of the lease, the next candidate
    /// closes its connection.
    ///
    /// # Errors
    /// Returns [`Error::Stale`] if the lease has ended or was released, or if a newer term has
    /// begun. Any error aborts the outermost transaction.
    ///
    /// Above READ COMMITTED, the transaction cannot read changes after its first statement:
    /// - If the term was released or a newer one has begun since then, the error is a serialization
    ///   failure (`40001`). A retry of the transaction gets `Stale`.
    /// - If the lease was renewed since then, the check passes until a release or the next term.
    pub async fn check(
        &self,
        transaction: &Transaction<'_>,
        token: FencingToken,
    ) -> Result<(), Error> {
        self.check_call(token).guard(transaction).await?;
        Ok(())
    }

    /// Does the same as [`check`](Self::check) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    #[cfg(feature = "sqlx-0_9")]
    pub async fn check_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        token: FencingToken,
    ) -> Result<(), Error> {
        self.check_call(token).guard_sqlx(transaction).await?;
        Ok(())
    }

    /// Returns the statement of [`check`](Self::check), for a transaction of any other driver.
    pub fn check_call(&self, token: FencingToken) -> Call {
        // Larger tokens are never granted, and neither are negative ones.
        let token = i64::try_from(token.number()).unwrap_or(-1);
        let arguments = [
            Argument::Text(Some(self.name.clone())),
            Argument::Integer(token),
            Argument::Integer(millis(self.idle)),
        ];
        Call::new(&self.function, arguments)
    }
}
