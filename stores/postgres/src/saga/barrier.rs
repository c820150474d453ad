//! The barrier of a participant.

use std::sync::Arc;
use std::time::Duration;

use mainstay::ConfigError;
use mainstay_saga::log::check_name;
use tokio_postgres::Transaction;
use tokio_postgres::types::Type;

use crate::call::Argument;
use crate::driver::Parameter;
use crate::server::{Server, micros};
use crate::{Call, Database, Driver, Error};

use super::statements::{CLEAN_UP_BARRIERS, configure};

/// Lets a participant apply a step once, undo it once, and ignore a step that arrives after its
/// undo. Call it first in the transaction that has the effect, at any isolation level.
///
/// A key has 1 to 255 bytes. Any error aborts the outermost transaction, also from inside a nested
/// one.
#[derive(Clone, Debug)]
pub struct Barrier {
    participant: Arc<str>,
    server: Server,
    function: Arc<str>,
    clean_up: Arc<str>,
}

/// The result of [`Barrier::run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// Apply the step in this transaction, or [decline](Barrier::decline) it.
    Act,
    /// An earlier attempt has applied the step. Change nothing, and respond with a success.
    Done,
    /// The step was declined or undone. Change nothing, and respond with a decline.
    Closed,
}

impl Barrier {
    /// Uses the tables of `database`. [`Database::migrate_sagas`] creates them. Participants that
    /// share the tables need different names, and **a name must never change**.
    ///
    /// # Errors
    /// Returns an error unless the name has 1 to 63 ASCII letters, digits, `_`, `.` and `-`.
    pub fn new<P: Driver>(database: &Database<P>, participant: &str) -> Result<Self, ConfigError> {
        check_name("participant", participant)?;
        Ok(Self {
            participant: participant.into(),
            server: configure(&database.server()),
            function: database.tables.sql("mainstay.saga_barrier").into(),
            clean_up: database.tables.sql(CLEAN_UP_BARRIERS).into(),
        })
    }

    /// Records a step, and returns whether to apply it.
    ///
    /// # Errors
    /// Returns the error of the database, also for an invalid key.
    pub async fn run(&self, transaction: &Transaction<'_>, key: &str) -> Result<Verdict, Error> {
        let result = self.call(key, "run").guard(transaction).await?;
        Ok(verdict(&result))
    }

    /// Closes the key of a step that has had no effect, so that no later attempt has one. Commit
    /// the transaction before you respond. The caller may then decline the step for good.
    ///
    /// Call it after [`Verdict::Act`] and before any write, or roll back and call it in a new
    /// transaction.
    ///
    /// # Errors
    /// As [`run`](Self::run). Also if another transaction has applied the step.
    pub async fn decline(&self, transaction: &Transaction<'_>, key: &str) -> Result<(), Error> {
        self.call(key, "decline").guard(transaction).await?;
        Ok(())
    }

    /// Closes the key. Returns true if the step has an effect, which this transaction must undo.
    /// **Commit also after false**, and respond with a success.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn undo(&self, transaction: &Transaction<'_>, key: &str) -> Result<bool, Error> {
        Ok(self.call(key, "undo").guard(transaction).await? == "act")
    }

    /// Removes up to 1,000 keys of this participant whose first call was over `age` ago, and
    /// returns their number. **The age must exceed the life of every saga, also of a stuck one.**
    /// Without its key, a step would be applied again, and its undo would do nothing.
    ///
    /// # Errors
    /// Returns an error if the database does not respond.
    pub async fn remove_older_than(&self, age: Duration) -> Result<usize, Error> {
        let parameters: [Parameter<'_>; 2] = [
            (&&*self.participant, Type::TEXT),
            (&micros(age), Type::INT8),
        ];
        let (server, sql) = (&self.server, &self.clean_up);
        let removed = server.query("barrier_clean_up", sql, &parameters).await?;
        Ok(removed.len())
    }

    fn call(&self, key: &str, call: &str) -> Call {
        let texts = [&*self.participant, key, call];
        let arguments = texts.map(|text| Argument::Text(Some(text.to_owned())));
        Call::new(&self.function, arguments)
    }
}

#[cfg(feature = "sqlx-0_9")]
impl Barrier {
    /// Does the same as [`run`](Self::run) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn run_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        key: &str,
    ) -> Result<Verdict, Error> {
        let result = self.call(key, "run").guard_sqlx(transaction).await?;
        Ok(verdict(&result))
    }

    /// Does the same as [`decline`](Self::decline) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`decline`](Self::decline).
    pub async fn decline_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        key: &str,
    ) -> Result<(), Error> {
        self.call(key, "decline").guard_sqlx(transaction).await?;
        Ok(())
    }

    /// Does the same as [`undo`](Self::undo) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn undo_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        key: &str,
    ) -> Result<bool, Error> {
        Ok(self.call(key, "undo").guard_sqlx(transaction).await? == "act")
    }
}

fn verdict(result: &str) -> Verdict {
    match result {
        "act" => Verdict::Act,
        "done" => Verdict::Done,
        "closed" => Verdict::Closed,
        _ => unreachable!("the function has no other result"),
    }
}
