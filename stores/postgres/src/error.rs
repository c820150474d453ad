//! The error of all operations.

use std::error::Error as StdError;
use std::fmt;
use std::iter;
use std::time::Duration;

use mainstay::telemetry::without_secrets;
use tokio_postgres::error::SqlState;

pub(crate) type BoxError = Box<dyn StdError + Send + Sync>;

/// The reason why an operation failed.
///
/// The operation may still have taken effect. Even an error from the server does not always prove a
/// rollback: a cancelled `COMMIT` can return SQLSTATE 57014 after it has written.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The pool returned no connection.
    Pool(BoxError),
    /// The server reported an error, or the connection broke.
    Postgres(tokio_postgres::Error),
    /// The operation did not end within this time. A warning names the longer wait: for a
    /// connection of the pool, or for the server.
    TimedOut(Duration),
    /// Other operations kept changing the same row. Try again.
    Contended,
    /// Another execution has taken the idempotency key over. Roll the transaction back.
    Superseded,
    /// The leader's term has ended, so its fencing token is stale. Roll the transaction back.
    Stale,
    /// An earlier transaction of this execution has committed. Roll this one back, and respond with
    /// the [`stored`](crate::PostgresStore::stored) result.
    AlreadyFinished,
    /// The database already has a register replica with this id.
    RegisterReplicaExists,
    /// The database does not have this register replica: it was never created, or it is lost.
    RegisterReplicaMissing,
    /// A saga with this id was started with another input. Roll the transaction back.
    OtherInput,
    /// Earlier commits wait for a synchronous standby, so the operation was not sent.
    Stalled,
    /// A table or a function is missing, and the role must not create it.
    NotMigrated(Box<Self>),
    /// The primary's pool leads to a standby or to a former primary. The closure did not run there.
    NotPrimary,
    /// A connection was left in a transaction. It is closed, which rolls the transaction back.
    OpenTransaction,
    /// As [`Postgres`](Self::Postgres), with a pool or a transaction of `sqlx` 0.9.
    #[cfg(feature = "sqlx-0_9")]
    Sqlx0_9(sqlx::Error),
}

impl Error {
    /// Returns the variant as a metric label.
    pub(crate) const fn label(&self) -> &'static str {
        match self {
            Self::Pool(_) => "pool",
            Self::Postgres(_) => "postgres",
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx0_9(_) => "postgres",
            Self::TimedOut(_) => "timed_out",
            Self::Contended => "contended",
            Self::Superseded => "superseded",
            Self::Stale => "stale",
            Self::AlreadyFinished => "already_finished",
            Self::RegisterReplicaExists => "register_replica_exists",
            Self::RegisterReplicaMissing => "register_replica_missing",
            Self::OtherInput => "other_input",
            Self::Stalled => "stalled",
            Self::NotMigrated(_) => "not_migrated",
            Self::NotPrimary => "not_primary",
            Self::OpenTransaction => "open_transaction",
        }
    }

    /// Returns true if the server reported this error.
    pub(crate) fn is(&self, state: &SqlState) -> bool {
        self.has_code(state.code())
    }

    /// Returns true if the server reported an error whose SQLSTATE begins with `prefix`.
    pub(crate) fn has_code(&self, prefix: &str) -> bool {
        match self {
            Self::Postgres(error) => {
                let code = error.code().map(SqlState::code);
                code.is_some_and(|code| code.starts_with(prefix))
            }
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx0_9(sqlx::Error::Database(error)) => {
                error.code().is_some_and(|code| code.starts_with(prefix))
            }
            _ => false,
        }
    }

    /// Returns true if the connection was closed: by the server, a pooler or the network.
    pub(crate) fn is_closed_connection(&self) -> bool {
        // The class 57P has the server's reasons to end a session, and poolers use the class 08.
        let has_reason = self.has_code("57P") || self.has_code("08");
        match self {
            Self::Postgres(error) => has_reason || error.is_closed(),
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx0_9(error) => has_reason || matches!(error, sqlx::Error::Io(_)),
            _ => false,
        }
    }

    /// Converts an error that one of this crate's SQL functions raised into its own variant.
    pub(crate) fn raised(self) -> Self {
        let variants = [
            ("MS001", Self::AlreadyFinished),
            ("MS002", Self::Superseded),
            ("MS003", Self::Stale),
            ("MS004", Self::OtherInput),
        ];
        let mut variants = variants.into_iter();
        let found = variants.find(|(code, _)| self.is(&SqlState::from_code(code)));
        found.map_or(self, |(_, variant)| variant)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The statement may be the user's own, so the advice has a condition.
            _ if self.is(&SqlState::UNDEFINED_TABLE) || self.is(&SqlState::INVALID_SCHEMA_NAME) => {
                f.write_str(
                    "the operation on PostgreSQL failed (if mainstay's tables are missing, call \
                     `Database::migrate`, or `migrate_sagas` for sagas)",
                )
            }
            Self::Pool(_) => f.write_str("the pool returned no connection to PostgreSQL"),
            Self::Postgres(_) => f.write_str("the operation on PostgreSQL failed"),
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx0_9(_) => f.write_str("the operation on PostgreSQL failed"),
            // Without the duration: it differs for each claim, and the layer logs each new text.
            Self::TimedOut(_) => {
                f.write_str("the pool or PostgreSQL did not respond within the time limit")
            }
            Self::Contended => f.write_str("other operations kept changing the row; try again"),
            Self::Superseded => f.write_str("another execution has taken over; roll back"),
            Self::Stale => f.write_str("the term has ended; roll back"),
            Self::AlreadyFinished => f.write_str(
                "an earlier transaction has committed; roll back and respond with its result",
            ),
            Self::RegisterReplicaExists => {
                f.write_str("the replica exists already; open it instead")
            }
            Self::RegisterReplicaMissing => f.write_str(
                "the database does not have the replica; create it if it is new, or replace it",
            ),
            Self::OtherInput => f.write_str("a saga with this id was started with another input"),
            Self::Stalled => f.write_str("commits wait for a synchronous standby"),
            Self::NotMigrated(_) => f.write_str(
                "the role cannot bring the tables up to date; let their owner run `Tables::script`",
            ),
            Self::NotPrimary => {
                f.write_str("the primary's pool leads to a standby or to a former primary")
            }
            Self::OpenTransaction => f.write_str("a transaction was left open on the connection"),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Pool(source) => Some(&**source),
            Self::Postgres(source) => Some(source),
            #[cfg(feature = "sqlx-0_9")]
            Self::Sqlx0_9(source) => Some(source),
            Self::NotMigrated(source) => Some(source),
            Self::TimedOut(_)
            | Self::Contended
            | Self::OtherInput
            | Self::Superseded
            | Self::Stale
            | Self::AlreadyFinished
            | Self::RegisterReplicaExists
            | Self::RegisterReplicaMissing
            | Self::NotPrimary
            | Self::OpenTransaction
            | Self::Stalled => None,
        }
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(source: tokio_postgres::Error) -> Self {
        Self::Postgres(source)
    }
}

#[cfg(feature = "sqlx-0_9")]
impl From<sqlx::Error> for Error {
    fn from(source: sqlx::Error) -> Self {
        Self::Sqlx0_9(source)
    }
}

/// Returns the text of an error and of its causes, without secrets and in a form that PostgreSQL
/// accepts.
pub(crate) fn text(error: &(dyn StdError + 'static)) -> String {
    let causes = iter::successors(Some(error), |error| (*error).source());
    let mut texts: Vec<_> = causes.map(ToString::to_string).collect();
    // A `CallError` has the text of its source.
    texts.dedup();
    let text = without_secrets(texts.join(": ").replace('\0', ""));
    text.chars().take(1000).collect()
}
