//! Runs reads and writes, and moves the user's position.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use mainstay::ConfigError;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::server::within;

use super::config::ReplicasConfig;
use super::driver::ReplicaDriver;
use super::loan::{Lender, Loan};
use super::policy::Reason;
use super::position::Position;
use super::primary::Primary;
use super::search::Search;
use super::status::Status;
use super::telemetry;

/// How long the check after a closure may take.
const FINAL_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The first and the longest pause between searches for a replica, while all of the primary's read
/// slots are in use.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Classes and codes of errors: a feature that a standby lacks, an object in the wrong state, a
/// missing schema, another missing object or right, and a missing value of an enum.
const UNSUPPORTED: [&str; 5] = ["0A", "55000", "3F", "42", "22P02"];

/// A primary and its replicas. Clones share the pools and the results of their checks.
#[derive(Clone)]
pub struct Replicas<P = deadpool_postgres::Pool> {
    primary: Arc<Primary<P>>,
    search: Arc<Search<P>>,
    time_limit: Duration,
    needs_lag: bool,
}

/// The server for a read.
enum Route<C: 'static> {
    Replica(Loan<C>),
    Primary(PrimaryRead),
}

/// A read that uses the primary: the reason, and its permit for one of the read slots.
struct PrimaryRead(Reason, OwnedSemaphorePermit);

impl<P: ReplicaDriver> Replicas<P> {
    /// Uses one pool for the primary, and one for each replica. Without replicas, the primary
    /// serves all reads. It opens no connection yet.
    ///
    /// # Errors
    /// Returns an error if a setting is out of range.
    pub fn new(
        primary: P,
        replicas: impl IntoIterator<Item = P>,
        config: ReplicasConfig,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        let replicas = replicas.into_iter().map(Lender::new).collect();
        let search = Arc::new(Search::new(replicas, &config));
        Ok(Self {
            primary: Arc::new(Primary::new(Lender::new(primary), Arc::clone(&search))),
            search,
            time_limit: config.time_limit,
            needs_lag: config.needs_lag,
        })
    }

    /// Runs `write` once on the primary, and moves `seen` past its commits.
    ///
    /// Keep `seen` after an error too: the closure may have committed before it failed. If the
    /// position cannot be read, or if this future is dropped, the next read uses the primary.
    ///
    /// # Errors
    /// Returns the error of the closure or of the pool, [`Error::TimedOut`],
    /// [`Error::NotPrimary`] or [`Error::OpenTransaction`].
    pub async fn write<T, E: Into<Error>>(
        &self,
        seen: &mut Position,
        write: impl AsyncFnOnce(&mut P::Client) -> Result<T, E>,
    ) -> Result<T, Error> {
        self.on_primary(seen, None, Instant::now(), write).await
    }

    /// Runs `read` on a server that has everything up to `seen`, and moves `seen` past the data
    /// that it may have read.
    ///
    /// If the replica fails, cancels the query or cannot run it, a clone of the closure runs on the
    /// primary.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub async fn read<T, E: Into<Error>>(
        &self,
        seen: &mut Position,
        read: impl AsyncFnOnce(&mut P::Client) -> Result<T, E> + Clone,
    ) -> Result<T, Error> {
        let mut started = Instant::now();
        let primary_read = match self.route(*seen, &mut started).await? {
            Route::Primary(primary_read) => primary_read,
            Route::Replica(loan) => match self.on_replica(loan, seen, read.clone()).await {
                Ok(result) => return result,
                Err(reason) => {
                    started = Instant::now();
                    let slot = async { Ok(self.primary.read_slot().await) };
                    PrimaryRead(reason, within(self.time_limit, slot).await?)
                }
            },
        };
        self.on_primary(seen, Some(primary_read), started, read)
            .await
    }

    /// Returns a suitable replica. If there is none, waits for a read slot on the primary or for a
    /// replica, whichever comes first. Sets `started` when that wait begins.
    async fn route(
        &self,
        seen: Position,
        started: &mut Instant,
    ) -> Result<Route<P::Client>, Error> {
        let reason = match self.find_replica(seen).await {
            Ok(loan) => return Ok(Route::Replica(loan)),
            Err(reason) => reason,
        };
        *started = Instant::now();
        let replica = async {
            let mut pause = FIRST_PAUSE;
            loop {
                sleep(pause).await;
                if let Ok(loan) = self.find_replica(seen).await {
                    return loan;
                }
                pause = pause.saturating_mul(2).min(LONGEST_PAUSE);
            }
        };
        let first = async {
            tokio::select! {
                biased;
                slot = self.primary.read_slot() => Ok(Route::Primary(PrimaryRead(reason, slot))),
                loan = replica => Ok(Route::Replica(loan)),
            }
        };
        within(self.time_limit, first).await
    }

    async fn find_replica(&self, seen: Position) -> Result<Loan<P::Client>, Reason> {
        if seen.needs_primary {
            return Err(Reason::Position);
        }
        if self.search.has_replicas() {
            let began = Instant::now();
            self.primary.sample().await;
            if self.needs_lag && !self.search.policy.lock().knows_lag(began) {
                return Err(Reason::Lagging);
            }
        }
        self.search.find(seen).await
    }

    /// Returns a reason if the read must run again on the primary.
    async fn on_replica<T, E: Into<Error>>(
        &self,
        loan: Loan<P::Client>,
        seen: &mut Position,
        read: impl AsyncFnOnce(&mut P::Client) -> Result<T, E>,
    ) -> Result<Result<T, Error>, Reason> {
        let Ok((result, status)) = run(loan, self.time_limit, read).await else {
            return Ok(Err(Error::TimedOut(self.time_limit)));
        };
        if let Some(reason) = result.as_ref().err().and_then(reason_to_run_again) {
            return Err(reason);
        }
        let status = match status {
            Err(Error::OpenTransaction) => return Ok(result.and(Err(Error::OpenTransaction))),
            status => status.map_err(|_| Reason::Interrupted)?,
        };
        // Behind a pooler, the server can restart or change although the connection stays open.
        let admitted = self.search.policy.lock().admit_replica(status, *seen);
        admitted.map_err(|_| Reason::Interrupted)?;
        *seen = status.position;
        telemetry::replica_read();
        Ok(result)
    }

    /// Runs a write, or a read if `primary_read` is set. The time limit counts from `started`.
    async fn on_primary<T, E: Into<Error>>(
        &self,
        seen: &mut Position,
        primary_read: Option<PrimaryRead>,
        started: Instant,
        closure: impl AsyncFnOnce(&mut P::Client) -> Result<T, E>,
    ) -> Result<T, Error> {
        let left = || self.time_limit.saturating_sub(started.elapsed());
        let name = if primary_read.is_some() {
            "read"
        } else {
            "write"
        };
        let operation = self.primary.operation(name);
        let timed_out = |_| {
            operation.timed_out();
            Error::TimedOut(self.time_limit)
        };
        let connected = timeout(left(), self.primary.connect(*seen, &operation)).await;
        let (mut loan, before) = connected.map_err(timed_out)??;
        if let Some(PrimaryRead(reason, slot)) = primary_read {
            loan.slot = Some(slot);
            let is_outside = seen.is_outside(before.history);
            telemetry::primary_read(if is_outside { Reason::Timeline } else { reason });
        }
        // Also replaces a forged position. If the call is cancelled or fails early, this position
        // remains, and sends the next read to the primary.
        *seen = before.merge(Position::PRIMARY);
        let asked = Instant::now();
        let (result, status) = run(loan, left(), closure).await.map_err(timed_out)?;
        match status {
            Ok(after) if self.primary.admit(after, before, asked) => *seen = after.position,
            Err(Error::OpenTransaction) => return result.and(Err(Error::OpenTransaction)),
            // An error here would report a committed write as failed.
            Ok(_) | Err(_) => {}
        }
        result
    }
}

/// Manual impl: the settings of a pool may contain a password.
impl<P> fmt::Debug for Replicas<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicas").finish_non_exhaustive()
    }
}

/// Runs a closure, and then checks the server on the same connection.
async fn run<C, T, E: Into<Error>>(
    mut loan: Loan<C>,
    limit: Duration,
    closure: impl AsyncFnOnce(&mut C) -> Result<T, E>,
) -> Result<(Result<T, Error>, Result<Status, Error>), Elapsed> {
    let result = timeout(limit, async { closure(loan.client().await).await }).await?;
    let result = result.map_err(Into::into);
    Ok((result, within(FINAL_CHECK_TIMEOUT, loan.status()).await))
}

/// Returns a reason if a read that failed on a replica may succeed on the primary. That excludes a
/// write, and a query that was too slow or too large.
fn reason_to_run_again(error: &Error) -> Option<Reason> {
    match error {
        // The query conflicted with the replica's WAL replay.
        _ if error.has_code("40") => Some(Reason::Interrupted),
        _ if UNSUPPORTED.iter().any(|code| error.has_code(code)) => Some(Reason::Unsupported),
        #[cfg(feature = "sqlx-0_9")]
        Error::Sqlx0_9(sqlx::Error::ColumnNotFound(_) | sqlx::Error::ColumnDecode { .. }) => {
            Some(Reason::Unsupported)
        }
        _ => None,
    }
}
