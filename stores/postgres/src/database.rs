//! The database that all stores of this crate share.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use crate::driver::{Borrower, Reserve};
use crate::poller::Poller;
use crate::server::{Server, Stall, Supply};
use crate::{Driver, Error, Tables, migrations};

/// A database: a pool of connections and the names of the tables.
#[derive(Clone)]
pub struct Database<P = deadpool_postgres::Pool> {
    borrower: Arc<Borrower>,
    pub(crate) tables: Tables,
    /// The connection that all leases of this value and of its clones share.
    reserve: Arc<Reserve>,
    stall: Stall,
    poller: Arc<Poller>,
    time_limit: Duration,
    is_prepared: bool,
    is_shared: bool,
    pool: PhantomData<P>,
}

impl<P: Driver> Database<P> {
    /// Uses the database of `pool`, with the tables in the schema `mainstay`.
    ///
    /// Make one for each pool, and clone it. The clones share the connection of their leases.
    pub fn new(pool: P) -> Self {
        let borrower = Borrower::new(pool.erase().0);
        Self {
            reserve: Reserve::new(Arc::clone(&borrower)),
            borrower,
            stall: Stall::default(),
            poller: Arc::default(),
            time_limit: Duration::from_secs(5),
            is_prepared: false,
            is_shared: false,
            tables: Tables::default(),
            pool: PhantomData,
        }
    }

    /// Sets the schema and the prefix of the tables.
    #[must_use]
    pub fn tables(mut self, tables: Tables) -> Self {
        self.tables = tables;
        self
    }

    /// Sets the longest time for an operation, including the wait for a connection. Default: 5 s.
    ///
    /// An idempotency layer lets a caller wait only for its `store_timeout`. Leases have a limit of
    /// their own, a quarter of their ttl.
    ///
    /// One stalled connection attempt at a time gets 12 s, or this limit if it is longer. So keep
    /// the driver's `connect_timeout` below that, to fail over to a second host. Clones share that
    /// attempt, and it gets the longest limit that a store or a running operation has.
    #[must_use]
    pub const fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Prepares this crate's statements once for each connection, so that the server need not plan
    /// them again. Calls in your own transactions are not prepared, because those may come from
    /// another pool.
    ///
    /// Default: off, because it fails behind poolers that do not support prepared statements, such
    /// as `PgBouncer` before 1.21.
    #[must_use]
    pub const fn prepared(mut self) -> Self {
        self.is_prepared = true;
        self
    }

    /// Declares that any connection of the pool may serve any caller. While the pool is busy, saga
    /// writes and the results of idempotency keys are then committed in batches. An idle relay also
    /// sends fewer statements.
    ///
    /// **Do not call this if the pool [depends on its caller](crate#tenants)**: if a hook sets a
    /// tenant or a role from a task-local, or if a [`Pool`](crate::Pool) picks a database. One
    /// caller's write would run in the session of another.
    ///
    /// Default: off.
    #[must_use]
    pub const fn shared_connections(mut self) -> Self {
        self.is_shared = true;
        self
    }

    /// Creates the tables and functions, and brings older ones up to date. Data is kept.
    ///
    /// Call it whenever the program starts. Replicas may call it at the same time, and programs of
    /// earlier versions continue to work. It needs no right to create anything if an administrator
    /// has applied [`Tables::script`]. It logs a warning if the role may not use a table.
    ///
    /// The migration for [logical replication](crate::operations#logical-replication) is optional.
    /// If the role must not alter its table, or the table stays locked, it only logs a warning.
    ///
    /// # Errors
    /// Returns an error if the database cannot be reached, or is a standby. Also returns an error
    /// if something is missing, and the role must not create it or the database is read-only. All
    /// required migrations or none are applied.
    pub async fn migrate(&self) -> Result<(), Error> {
        migrations::apply(&self.server(), &self.tables, &migrations::BASE).await
    }

    pub(crate) fn server(&self) -> Server {
        let mut server = Server::new(
            Arc::clone(&self.borrower),
            Arc::clone(&self.stall),
            Arc::clone(&self.poller),
            self.time_limit,
        );
        server.is_prepared = self.is_prepared;
        server.is_shared = self.is_shared;
        server
    }

    /// Returns a server that also works while the steps of sagas use the whole pool.
    #[cfg(feature = "saga")]
    pub(crate) fn server_for_sagas(&self) -> Server {
        let reserve = Reserve::new(Arc::clone(&self.borrower));
        self.server_with(Supply::PoolOrReserve(reserve))
    }

    pub(crate) fn server_for_leases(&self, limit: Duration) -> Server {
        let supply = Supply::Reserve(Arc::clone(&self.reserve));
        self.server_with(supply).with(limit, &[])
    }

    /// Returns a server that uses a dedicated connection, unless the pool may pick a database for
    /// each caller.
    fn server_with(&self, reserve: Supply) -> Server {
        let has_one_database = self.is_shared || self.borrower.pool().usage().is_some();
        let supply = if has_one_database {
            reserve
        } else {
            Supply::Pool
        };
        self.server().supplied(supply)
    }
}

/// Manual impl: the settings of a pool may contain a password.
impl<P> fmt::Debug for Database<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Database");
        debug.field("tables", &self.tables).finish_non_exhaustive()
    }
}
