//! Measures how long an operation waits for the pool, and how long for the server.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Error;
use crate::telemetry::{self, Waited, Warnings};

/// The state that the operations on one pool share.
#[derive(Default)]
pub(crate) struct PoolWatch {
    warnings: Warnings,
    /// The start times of the pool's running connection attempts and health checks.
    connecting: Arc<Mutex<Vec<Instant>>>,
}

/// A running connection attempt or health check.
pub(crate) struct Connecting {
    starts: Arc<Mutex<Vec<Instant>>>,
    since: Instant,
}

impl PoolWatch {
    /// Records that the pool waits for the server, until the result is dropped.
    pub(crate) fn connecting(&self) -> Connecting {
        let since = Instant::now();
        self.connecting.lock().push(since);
        let starts = Arc::clone(&self.connecting);
        Connecting { starts, since }
    }

    fn longest_connecting(&self) -> Duration {
        let oldest = self.connecting.lock().iter().min().copied();
        oldest.map_or_default(|since| since.elapsed())
    }
}

impl Drop for Connecting {
    fn drop(&mut self) {
        let mut starts = self.starts.lock();
        if let Some(index) = starts.iter().position(|since| *since == self.since) {
            starts.swap_remove(index);
        }
    }
}

/// An operation that runs. If its time runs out, the log and the metrics name the longer wait.
pub(crate) struct Operation<'a> {
    name: &'static str,
    watch: &'a PoolWatch,
    started: Instant,
    pool_time: PoolTime,
    /// True if dropping the operation counts as a timeout.
    has_outer_timeout: Mutex<bool>,
}

/// The time for which an operation has waited for the pool. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct PoolTime(Arc<Mutex<Waits>>);

#[derive(Debug, Default)]
struct Waits {
    ended: Duration,
    waiting_since: Option<Instant>,
}

impl PoolTime {
    pub(crate) fn total(&self, watch: &PoolWatch) -> Duration {
        // Time in which the pool itself waits for the server counts as a wait for the server.
        let connecting = watch.longest_connecting();
        let waits = self.0.lock();
        let waiting = waits.waiting_since.map(|since| since.elapsed());
        let waiting = waiting.unwrap_or_default().saturating_sub(connecting);
        waits.ended.saturating_add(waiting)
    }
}

impl<'a> Operation<'a> {
    pub(crate) fn begin(name: &'static str, watch: &'a PoolWatch, pool_time: PoolTime) -> Self {
        Self {
            name,
            watch,
            started: Instant::now(),
            pool_time,
            has_outer_timeout: Mutex::default(),
        }
    }

    /// Declares that the caller drops the operation only when its own timeout ends.
    pub(crate) fn expect_outer_timeout(&self) {
        *self.has_outer_timeout.lock() = true;
    }

    /// Counts the time of `wait` as a wait for the pool.
    pub(crate) async fn in_pool<T>(&self, wait: impl Future<Output = T>) -> T {
        let since = Instant::now();
        self.pool_time.0.lock().waiting_since = Some(since);
        let lent = wait.await;
        let mut waits = self.pool_time.0.lock();
        waits.ended = waits.ended.saturating_add(since.elapsed());
        waits.waiting_since = None;
        lent
    }

    /// Records the duration of the operation, or its error.
    pub(crate) fn end<T>(&self, result: &Result<T, Error>) {
        *self.has_outer_timeout.lock() = false;
        telemetry::ended(self.name, self.started.elapsed(), result);
        if let Err(Error::TimedOut(_)) = result {
            self.timed_out();
        }
    }

    /// Logs and counts a timeout, labelled by the longer wait: for the pool or for the server.
    pub(crate) fn timed_out(&self) {
        let pool = self.pool_time.total(self.watch);
        let server = self.started.elapsed().saturating_sub(pool);
        self.watch
            .warnings
            .timed_out(self.name, Waited { pool, server });
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let has_outer_timeout = *self.has_outer_timeout.lock();
        if has_outer_timeout {
            self.end::<()>(&Err(Error::TimedOut(self.started.elapsed())));
        }
    }
}
