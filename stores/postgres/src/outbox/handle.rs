//! The public handle of an outbox, which stages messages.

use std::fmt;
use std::sync::Arc;

use mainstay::ConfigError;
use tokio_postgres::Transaction;

use crate::call::Argument;
use crate::{Call, Database, Driver, Error};

use super::Message;
use super::claims::Queues;
use super::staged::Staged;
use super::status::Gauges;

/// Stores messages in the transaction that they belong to. A [`Relay`](super::Relay) delivers them.
///
/// Clones are the same outbox.
#[derive(Clone)]
pub struct Outbox<P = deadpool_postgres::Pool> {
    database: Database<P>,
    name: Option<Arc<str>>,
    pub(super) queues: Queues,
    pub(super) staged: Arc<Staged>,
    pub(super) gauges: Arc<Gauges>,
}

impl<P: Driver> Outbox<P> {
    /// Uses the outbox without a name, in the tables of `database`. [`Database::migrate`] creates
    /// them.
    ///
    /// All programs that call this with the same tables share their messages. If other services use
    /// the database too, call [`named`](Self::named).
    pub fn new(database: &Database<P>) -> Self {
        Self::open(database, None)
    }

    /// Uses the outbox `name`. Its relays take only its messages, so give each service and each
    /// destination an outbox of its own.
    ///
    /// # Errors
    /// Returns an error unless the name has 1 to 63 ASCII letters, digits, `_`, `.` and `-`.
    pub fn named(database: &Database<P>, name: impl Into<Arc<str>>) -> Result<Self, ConfigError> {
        let name = name.into();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        if !(1..=63).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let allowed = "1 to 63 ASCII letters, digits, `_`, `.` and `-`";
            return Err(ConfigError::new("name", name.escape_debug(), allowed));
        }
        Ok(Self::open(database, Some(name)))
    }

    fn open(database: &Database<P>, name: Option<Arc<str>>) -> Self {
        Self {
            queues: Queues::new(&database.server(), &database.tables, name.as_deref()),
            database: database.clone(),
            name,
            staged: Arc::default(),
            gauges: Arc::default(),
        }
    }

    /// Adds a message to a transaction, and returns the id of the message. The message is delivered
    /// if the transaction commits, and only then.
    ///
    /// A message without a `traceparent` header gets that of the current trace, if there is one.
    ///
    /// # Errors
    /// Returns the error of the database. The transaction can then only be rolled back.
    pub async fn stage(
        &self,
        transaction: &Transaction<'_>,
        message: Message,
    ) -> Result<String, Error> {
        let id = self.call(message).run(transaction).await?;
        self.wake_for(&id);
        Ok(id)
    }

    /// Does the same as [`stage`](Self::stage) in a transaction of `sqlx` 0.9.
    ///
    /// # Errors
    /// As [`stage`](Self::stage).
    #[cfg(feature = "sqlx-0_9")]
    pub async fn stage_sqlx_0_9(
        &self,
        transaction: &mut sqlx::PgTransaction<'_>,
        message: Message,
    ) -> Result<String, Error> {
        let id = self.call(message).run_sqlx(transaction).await?;
        self.wake_for(&id);
        Ok(id)
    }

    /// Returns the statement of [`stage`](Self::stage), for a transaction of any other driver. Its
    /// result is the id of the message.
    pub fn stage_call(&self, message: Message) -> Call {
        self.wake();
        self.call(message)
    }

    /// Makes a relay of this process poll for messages now.
    ///
    /// It is optional: after [`stage`](Self::stage), relays poll more often for a while. Call it
    /// after a commit to save a few milliseconds.
    pub fn wake(&self) {
        self.staged.expect_others();
        self.staged.wake.notify_one();
    }

    fn wake_for(&self, id: &str) {
        self.staged.expect(id);
        self.staged.wake.notify_one();
    }

    fn call(&self, mut message: Message) -> Call {
        message.trace();
        let (names, values) = message.headers.into_iter().unzip();
        let arguments = [
            Argument::Text(self.name.as_deref().map(str::to_owned)),
            Argument::Text(Some(message.topic)),
            Argument::Text(message.key),
            Argument::Bytes(Some(message.payload.into())),
            Argument::TextArray(names),
            Argument::BytesArray(values),
        ];
        Call::new(&self.queues.statements.stage, arguments)
    }
}

impl<P> fmt::Debug for Outbox<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Outbox");
        debug.field("database", &self.database);
        debug.field("name", &self.name).finish_non_exhaustive()
    }
}
