//! Runs operations on the server, each within a time limit that the server enforces too.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use mainstay::{Deadline, Rng};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_postgres::error::SqlState;

use crate::connection::Connection;
use crate::driver::{BEGIN, Borrower, Link, Parameter, RESPONDS, Reserve, Row};
use crate::operation::{Operation, PoolTime};
use crate::poller::Poller;
use crate::{Error, settings};

/// The longest pause before a statement is sent again.
const PAUSE: Duration = Duration::from_millis(20);

/// Finds commits that wait for a synchronous standby. No timeout ends that wait.
const STALLED: &str = "
SELECT 1 FROM pg_stat_activity WHERE usename = session_user AND wait_event = 'SyncRep'
    AND query_start < clock_timestamp() - interval '1 second' LIMIT 1";

/// Connections, and the settings of their transactions.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) borrower: Arc<Borrower>,
    supply: Supply,
    pub(crate) is_prepared: bool,
    /// True if the user has declared that any connection may serve any caller.
    pub(crate) is_shared: bool,
    /// True if callers drop an operation only when a timeout of their own ends.
    pub(crate) has_outer_timeout: bool,
    /// The end of the wait for a connection of the pool.
    pub(crate) pool_deadline: Deadline,
    /// Set if the caller reads how long its operation waits for the pool.
    pub(crate) pool_time: Option<PoolTime>,
    limit: Duration,
    /// Keeps the extended timeout of connection attempts at least as long as the user's time limit.
    _extended_timeout: Option<Arc<Duration>>,
    begin: Arc<str>,
    may_be_stalled: Stall,
    pub(crate) poller: Arc<Poller>,
}

/// The way in which operations get their connections.
#[derive(Clone)]
pub(crate) enum Supply {
    Pool,
    Reserve(Arc<Reserve>),
    #[cfg(feature = "saga")]
    PoolOrReserve(Arc<Reserve>),
}

/// True after a connection did not respond, until a query finds no stalled commit.
pub(crate) type Stall = Arc<Mutex<bool>>;

/// Manual impl: the settings of a pool may contain a password.
impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Server");
        debug.field("limit", &self.limit).finish_non_exhaustive()
    }
}

impl Server {
    pub(crate) fn new(
        borrower: Arc<Borrower>,
        may_be_stalled: Stall,
        poller: Arc<Poller>,
        limit: Duration,
    ) -> Self {
        Self {
            _extended_timeout: borrower.raise_extended_timeout(limit),
            borrower,
            supply: Supply::Pool,
            is_prepared: false,
            is_shared: false,
            has_outer_timeout: false,
            pool_deadline: Deadline::NEVER,
            pool_time: None,
            limit,
            begin: begin(limit, &[]),
            may_be_stalled,
            poller,
        }
    }

    /// Returns the same server with another time limit, and with these [`settings`].
    pub(crate) fn with(&self, limit: Duration, settings: &[&str]) -> Self {
        Self {
            limit,
            begin: begin(limit, settings),
            ..self.clone()
        }
    }

    /// Like `with`, but each transaction also runs `check`, which may fail it.
    #[cfg(feature = "replication")]
    pub(crate) fn checked_with(&self, limit: Duration, settings: &[&str], check: &str) -> Self {
        let settings = settings::statement(limit, settings);
        Self {
            limit,
            begin: format!("{BEGIN}; {settings}; {check}").into(),
            ..self.clone()
        }
    }

    /// Returns the same server for statements that are planned for each call.
    pub(crate) fn unprepared(&self) -> Self {
        Self {
            is_prepared: false,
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

    /// Like `run`, with a custom longest pause between two attempts.
    pub(crate) async fn run_with_pauses<'a, T, F>(
        &'a self,
        operation: &'static str,
        longest_pause: Duration,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let operation = self.operation(operation);
        let attempts = self.attempts_with_pauses(&operation, longest_pause, attempt);
        let result = within(self.limit, attempts).await;
        operation.end(&result);
        result
    }

    /// Like `run`, but replaces a connection that turns out to be closed, if `may_repeat` returns
    /// true. No pool tests the reserve before it is lent, and `sqlx` does not notice its end.
    pub(crate) async fn run_reconnecting<'a, T, F>(
        &'a self,
        operation: &'static str,
        may_repeat: impl Fn() -> bool,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let operation = self.operation(operation);
        let attempts = async {
            // The server may also have closed the pool's idle connections. The last attempt gets a
            // new connection.
            let idle = self.borrower.pool().usage().map_or(0, |usage| usage.idle);
            for _ in 0..=idle {
                match self.attempts(&operation, &attempt).await {
                    Err(error) if error.is_closed_connection() && may_repeat() => {}
                    ended => return ended,
                }
            }
            self.attempts(&operation, &attempt).await
        };
        let result = within(self.limit, attempts).await;
        operation.end(&result);
        result
    }

    /// Begins to measure an operation.
    pub(crate) fn operation(&self, name: &'static str) -> Operation<'_> {
        let pool_time = self.pool_time.clone().unwrap_or_default();
        let operation = Operation::begin(name, &self.borrower.watch, pool_time);
        if self.has_outer_timeout {
            operation.expect_outer_timeout();
        }
        operation
    }

    /// Runs `attempt` until it does not end with a conflict. The caller limits the time.
    pub(crate) async fn attempts<'a, T, F>(
        &'a self,
        operation: &Operation<'_>,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.attempts_with_pauses(operation, PAUSE, attempt).await
    }

    async fn attempts_with_pauses<'a, T, F>(
        &'a self,
        operation: &Operation<'_>,
        longest_pause: Duration,
        attempt: impl Fn(Connection<'a>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            let attempted = match self.connect(operation).await {
                Ok(connection) => attempt(connection).await,
                Err(error) => Err(error),
            };
            if !attempted.as_ref().is_err_and(is_conflict) {
                return attempted;
            }
            sleep(Rng::thread().duration(Duration::ZERO..=longest_pause)).await;
        }
    }

    /// Ends an operation on a user's connection at the time limit, and records its duration or its
    /// error.
    pub(crate) async fn timed<T>(
        &self,
        operation: &'static str,
        run: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let operation = Operation::begin(operation, &self.borrower.watch, PoolTime::default());
        let result = within(self.limit, run).await;
        operation.end(&result);
        result
    }

    /// Records that a connection did not respond. The next operations check for stalled commits
    /// before they write, and the idle connections get a health check.
    pub(crate) fn report_unresponsive(&self) {
        *self.may_be_stalled.lock() = true;
        self.borrower.check_idle(RESPONDS);
    }

    /// Checks out a connection. Returns `Stalled` if earlier commits are stuck waiting for a
    /// standby, because this commit would wait too.
    async fn connect(&self, operation: &Operation<'_>) -> Result<Connection<'_>, Error> {
        let mut connection = Connection::new(operation.in_pool(self.lend()).await?, self);
        let may_be_stalled = *self.may_be_stalled.lock();
        if may_be_stalled {
            if !connection.query_and_commit(STALLED, &[]).await?.is_empty() {
                return Err(Error::Stalled);
            }
            *self.may_be_stalled.lock() = false;
        }
        Ok(connection)
    }

    async fn lend(&self) -> Result<Box<dyn Link>, Error> {
        match &self.supply {
            Supply::Pool => within(self.pool_deadline.time_left(), self.borrower.lend()).await,
            Supply::Reserve(reserve) => reserve.lend().await,
            #[cfg(feature = "saga")]
            Supply::PoolOrReserve(reserve) => reserve.lend_after_pool().await,
        }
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

/// Converts to microseconds, rounding up so that no lease is too short. The result is at most a
/// hundred years, because the server's timestamps have a limited range.
pub(crate) fn micros(duration: Duration) -> i64 {
    const LONGEST: i64 = 100 * 365 * 86_400 * 1_000_000;
    let micros = duration.as_nanos().div_ceil(1_000);
    i64::try_from(micros).unwrap_or(LONGEST).min(LONGEST)
}

/// Returns the commands that begin a transaction. The statements are written for READ COMMITTED.
fn begin(limit: Duration, settings: &[&str]) -> Arc<str> {
    format!("{BEGIN}; {}", settings::statement(limit, settings)).into()
}

/// Returns true if the same transaction can succeed when other transactions have ended.
pub(crate) fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::OpenTransaction)
        || error.is(&SqlState::LOCK_NOT_AVAILABLE)
        || error.is(&SqlState::T_R_DEADLOCK_DETECTED)
}
