//! Stores the result of an idempotency key in its handler's transaction.

use mainstay::idempotency::{Claim, Stored};
use tokio_postgres::Transaction;

use crate::call::Argument;
use crate::server::{micros, millis};
use crate::{Call, Driver, Error};

use super::store::{columns, owner};
use super::{PostgresStore, pending_results};

impl<P: Driver> PostgresStore<P> {
    /// Finishes a key in a transaction of its handler, at any isolation level. The handler's rows
    /// and the result are then committed together, or not at all. Only one such transaction commits
    /// for a key, however often the handler retries it.
    ///
    /// Call this last: until you commit, duplicate requests find the first one in flight. The layer
    /// keeps the committed result. If no transaction has committed, and the handler still returns
    /// this result or an HTTP status below 400, the layer stores nothing. It rejects the request
    /// with `outcome_unknown`. Its `on_lapse`, the setting for expired leases, then applies to the
    /// next duplicate.
    ///
    /// # Errors
    /// - [`Error::AlreadyFinished`] if an earlier transaction of this execution has committed.
    /// - [`Error::Superseded`] if another execution has taken the key over.
    ///
    /// Any error aborts the outermost transaction, also from inside a nested one.
    pub async fn finish_in(
        &self,
        transaction: &Transaction<'_>,
        claim: &Claim,
        result: Stored,
    ) -> Result<(), Error> {
        let call = self.finish_call(claim, result);
        self.server
            .timed("finish_in", call.guard(transaction))
            .await
            .map(drop)
    }

    /// Does the same as [`finish_in`](Self::finish_in) in a transaction of `sqlx` 0.8.
    ///
    /// # Errors
    /// As [`finish_in`](Self::finish_in).
    #[cfg(feature = "sqlx")]
    pub async fn finish_in_sqlx(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        claim: &Claim,
        result: Stored,
    ) -> Result<(), Error> {
        let call = self.finish_call(claim, result);
        self.server
            .timed("finish_in", call.guard_sqlx(transaction))
            .await
            .map(drop)
    }

    /// Does the same as [`finish_in`](Self::finish_in) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`finish_in`](Self::finish_in).
    #[cfg(feature = "sqlx-0_9")]
    pub async fn finish_in_sqlx_0_9(
        &self,
        transaction: &mut sqlx_0_9::PgTransaction<'_>,
        claim: &Claim,
        result: Stored,
    ) -> Result<(), Error> {
        let call = self.finish_call(claim, result);
        self.server
            .timed("finish_in", call.guard_sqlx(transaction))
            .await
            .map(drop)
    }

    /// Returns the statement of [`finish_in`](Self::finish_in), for a transaction of any other
    /// driver. From now on, only a transaction can store a success for `claim`.
    pub fn finish_call(&self, claim: &Claim, result: Stored) -> Call {
        pending_results::remember(claim, &result);
        let (record, tombstone) = columns(&result);
        let arguments = [
            Argument::Bytes(Some(claim.key.as_bytes().to_vec())),
            Argument::Bytes(Some(claim.fingerprint.as_bytes().to_vec())),
            Argument::Bytes(Some(owner(claim).to_vec())),
            Argument::Bytes(record.map(<[u8]>::to_vec)),
            Argument::Text(tombstone.map(str::to_owned)),
            Argument::Integer(micros(claim.retention)),
            Argument::Integer(millis(self.server.limit())),
        ];
        Call::new(&self.statements.finish_in, arguments)
    }

    /// Returns the result that is stored for the request of `claim`, if its key is finished. Use it
    /// after [`Error::AlreadyFinished`], when the handler has returned its connection to the pool.
    ///
    /// # Errors
    /// Returns an error if the database does not respond in time, or if a synchronous standby does
    /// not confirm the result.
    pub async fn stored(&self, claim: &Claim) -> Result<Option<Stored>, Error> {
        let found = self.server.run("stored", |mut connection| async move {
            self.find_to_replay(&mut connection, &claim.key).await
        });
        Ok(found.await?.and_then(|entry| entry.stored(claim)))
    }
}
