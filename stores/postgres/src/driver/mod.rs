//! The drivers, behind two traits. All other modules work with any of them.

mod borrower;
mod deadpool;
mod health_check;
mod pool;
mod reserve;
mod row;
#[cfg(feature = "sqlx-0_9")]
pub(crate) mod sqlx;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio_postgres::types::{ToSql, Type};

use crate::Error;

pub(crate) use borrower::Borrower;
pub(crate) use health_check::{ACCEPTS_WRITES, HAS_STATEMENTS, RESPONDS};
pub use pool::{Borrowed, Pool};
pub(crate) use reserve::Reserve;
pub(crate) use row::Row;

/// The longest wait for a connection attempt or a health check, before the connection counts as
/// dead. It is ten times a slow attempt, and leaves time to recover within 10 s.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Begins a transaction, and fails if the connection is inside one that has run a query. The server
/// rejects `NOT DEFERRABLE` there, so our commit never commits a user's unfinished work.
pub(crate) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED NOT DEFERRABLE";

/// A pool that a [`Database`](crate::Database) can use: any [`Pool`], and with the feature
/// `sqlx-0_9` a `sqlx::PgPool`.
pub trait Driver: sealed::Sealed + Clone + Send + Sync + 'static {}

impl<P: Pool> Driver for P {}

/// The value and the type of a parameter.
pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// A pool of any driver.
pub(crate) trait Source: Send + Sync + 'static {
    fn lend(&self) -> BoxFuture<'_, Result<Box<dyn Link>, Error>>;

    /// Opens a connection outside the pool, without the pool's hooks. `None` if that is impossible.
    fn open(&self) -> Option<BoxFuture<'_, Result<Box<dyn Link>, Error>>>;

    /// Returns the most connections that the pool opens, if that is known.
    fn size(&self) -> Option<usize>;

    /// Returns the use of the pool at this moment. `None` for a pool of the user's own type.
    fn usage(&self) -> Option<Usage>;
}

/// The use of a pool at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    /// The number of connections that are open and not in use.
    pub(crate) idle: usize,
    /// The number of slots that no checkout has taken.
    pub(crate) free: usize,
    /// The number of connections. It grows at the start or at the end of a connection attempt.
    pub(crate) size: usize,
}

/// A connection of any driver. Dropping it returns it to its [`Source`].
pub(crate) trait Link: Send + 'static {
    /// Runs statements without parameters.
    fn batch<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<(), Error>>;

    /// Runs statements without parameters, and returns the first column of the last row.
    fn last_text<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>>;

    /// Runs the parts of `request` in order, and returns the first error.
    fn query<'a>(&'a mut self, request: Request<'a>) -> BoxFuture<'a, Result<Vec<Row>, Error>>;

    /// Returns true if the connection is known to be broken.
    fn is_closed(&self) -> bool;

    /// Closes the connection, so that it is not lent again.
    fn close(self: Box<Self>);

    /// Takes the connection out of its pool, which may then open another. Returns it as the error
    /// if the pool cannot do that.
    fn detach(self: Box<Self>) -> Result<Box<dyn Link>, Box<dyn Link>>;
}

/// A statement, with the commands that begin and end its transaction.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) before: Option<&'a str>,
    pub(crate) sql: &'a str,
    pub(crate) parameters: &'a [Parameter<'a>],
    pub(crate) is_prepared: bool,
    pub(crate) after: Option<&'a str>,
}

mod sealed {
    use super::{Arc, Source};

    /// A pool without its type.
    #[expect(missing_debug_implementations, reason = "users cannot name it")]
    pub struct Erased(pub(crate) Arc<dyn Source>);

    pub trait Sealed {
        fn erase(self) -> Erased;
    }

    impl<P: Source> Sealed for P {
        fn erase(self) -> Erased {
            Erased(Arc::new(self))
        }
    }
}
