//! Runs operations on the server, each within a time limit that the server enforces too.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mainstay::Rng;
use tokio::time::{sleep, timeout};
use tokio_postgres::error::SqlState;

use crate::Error;
use crate::connection::Connection;
use crate::driver::{BEGIN, Link, Parameter, Queue, Rank, Reserve, Row};
use crate::operation::Operation;

/// How long a statement waits for a lock. It is sent again if its caller still waits, so a
/// statement that was given up soon leaves the server.
const LOCK_WAIT: Duration = Duration::from_millis(500);
/// The longest pause before a statement is sent again.
const PAUSE: Duration = Duration::from_millis(20);

/// Finds commits that wait for a synchronous standby. No timeout ends that wait.
const STALLED: &str = "
SELECT 1 FROM pg_stat_activity WHERE usename = session_user AND wait_event = 'SyncRep'
    AND query_start < clock_timestamp() - interval '1 second' LIMIT 1";

/// Connections, and the settings of their transactions.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) queue: Arc<Queue>,
    supply: Supply,
    pub(crate) is_prepared: bool,
    /// True if callers drop an operation only when a timeout of their own ends.
    pub(crate) has_outer_timeout: bool,
    limit: Duration,
    begin: Arc<str>,
    stall: Stall,
}

/// The way in which operations get their connections.
#[derive(Clone)]
pub(crate) enum Supply {
    Pool(Rank),
    Reserve(Arc<Reserve>),
    #[cfg(feature = "saga")]
    PoolOrReserve(Arc<Reserve>),
}

/// True if a connection did not respond, until the server has no stalled commit.
pub(crate) type Stall = Arc<Mutex<bool>>;

// As for `Database`. A store that names its pool's type has these traits only if the pool has them.
impl UnwindSafe for Server {}
impl RefUnwindSafe for Server {}

/// Manual impl: the settings of a pool may contain a password.
impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Server");
        debug.field("limit", &self.limit).finish_non_exhaustive()
    }
}

impl Server {
    pub(crate) fn new(queue: Arc<Queue>, stall: Stall, limit: Duration) -> Self {
        Self {
            queue,
            supply: Supply::Pool(Rank::Normal),
            is_prepared: false,
            has_outer_timeout: false,
            limit,
            begin: begin(limit, ""),
            stall,
        }
    }

    /// Returns the same server with another time limit, and with these `SET LOCAL` commands.
    pub(crate) fn with(&self, limit: Duration, settings: &str) -> Self {
        Self {
            limit,
            begin: begin(limit, settings),
            ..self.clone()
        }
    }

    /// Returns the same server with another supply of connections.
    pub(crate) fn supplied(&self, supply: Supply) -> Self {
        Self {
            supply,
            ..self.clone()
        }
    }

    pub(crate) const fn limit(&self) -> Duration {
        self.limit
    }

    /// Returns the commands that begin a transaction.
    pub(crate) fn begin(&self) -> &str {
        &self.begin
    }

    /// Runs a statement in a transaction of its own.
    pub(crate) async fn query(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        self.run(operation, |mut connection| async move {
            connection.query_and_commit(sql, parameters).await
        })
        .await
    }

    /// Runs an operation on a connection, and records its duration or its error.
    pub(crate) async fn run<'a, T, F>(
        &'a self,
        operation: &'static str,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.run_with_pauses(operation, PAUSE, attempt).await
    }

    /// Runs `attempt` until it does not end with a conflict, or until the time limit.
    pub(crate) async fn run_with_pauses<'a, T, F>(
        &'a self,
        operation: &'static str,
        longest_pause: Duration,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let operation = Operation::begin(operation, &self.queue.watch);
        if self.has_outer_timeout {
            operation.expect_outer_timeout();
        }
        let attempts = async {
            loop {
                let attempted = match self.connect(&operation).await {
                    Ok(connection) => attempt(connection).await,
                    Err(error) => Err(error),
                };
                if !attempted.as_ref().is_err_and(is_conflict) {
                    return attempted;
                }
                sleep(Rng::thread().duration(Duration::ZERO..=longest_pause)).await;
            }
        };
        let result = within(self.limit, attempts).await;
        operation.end(&result);
        result
    }

    /// Ends an operation on a user's connection at the time limit, and records its duration or its
    /// error.
    pub(crate) async fn timed<T>(
        &self,
        operation: &'static str,
        run: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let operation = Operation::begin(operation, &self.queue.watch);
        let result = within(self.limit, run).await;
        operation.end(&result);
        result
    }

    /// Looks for the cause of a connection's silence. The next operations look for stalled commits
    /// before they write, and the idle connections are tested.
    pub(crate) fn suspect_silence(&self) {
        *self.may_be_stalled() = true;
        self.queue.sweep();
    }

    /// Borrows a connection, unless its commit would only join others that wait for a standby.
    async fn connect(&self, operation: &Operation<'_>) -> Result<Connection<'_>, Error> {
        let mut connection = Connection::new(operation.in_pool(self.lend()).await?, self);
        let may_be_stalled = *self.may_be_stalled();
        if may_be_stalled {
            if !connection.query_and_commit(STALLED, &[]).await?.is_empty() {
                return Err(Error::Stalled);
            }
            *self.may_be_stalled() = false;
        }
        Ok(connection)
    }

    async fn lend(&self) -> Result<Box<dyn Link>, Error> {
        match &self.supply {
            Supply::Pool(rank) => self.queue.lend(*rank, self.limit).await,
            Supply::Reserve(reserve) => reserve.lend().await,
            #[cfg(feature = "saga")]
            Supply::PoolOrReserve(reserve) => reserve.lend_after_pool(self.limit).await,
        }
    }

    fn may_be_stalled(&self) -> MutexGuard<'_, bool> {
        self.stall.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends an operation after `limit`.
pub(crate) async fn within<T>(
    limit: Duration,
    operation: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let ended = timeout(limit, operation).await;
    ended.unwrap_or(Err(Error::TimedOut(limit)))
}

/// Rounds a time up to the range of the server's timeouts, where zero would turn them off.
pub(crate) fn millis(time: Duration) -> i64 {
    let millis = i32::try_from(time.as_nanos().div_ceil(1_000_000));
    millis.unwrap_or(i32::MAX).max(1).into()
}

/// Rounds up, so that no lease is too short. Times are limited to a hundred years, because the
/// server's calendar ends.
pub(crate) fn micros(duration: Duration) -> i64 {
    const LONGEST: i64 = 100 * 365 * 86_400 * 1_000_000;
    let micros = duration.as_nanos().div_ceil(1_000);
    i64::try_from(micros).unwrap_or(LONGEST).min(LONGEST)
}

/// The statements are written for READ COMMITTED. Local settings work behind a pooler.
fn begin(limit: Duration, settings: &str) -> Arc<str> {
    let (limit, lock_wait) = (millis(limit), millis(LOCK_WAIT));
    let commands = format!(
        "{BEGIN}; SET LOCAL lock_timeout = {lock_wait}; \
         SET LOCAL statement_timeout = {limit}; \
         SET LOCAL idle_in_transaction_session_timeout = {limit}; {settings}"
    );
    commands.into()
}

/// Returns true if the same transaction can succeed when other transactions have ended.
fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::OpenTransaction)
        || error.is(&SqlState::LOCK_NOT_AVAILABLE)
        || error.is(&SqlState::T_R_DEADLOCK_DETECTED)
}
