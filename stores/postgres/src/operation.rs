//! Measures how long an operation waits for the pool, and how long for the server.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::Error;
use crate::telemetry::{self, Waited, Warnings};

/// The state that the operations on one pool share.
#[derive(Default)]
pub(crate) struct PoolWatch {
    warnings: Warnings,
    /// The starts of the logins, and of the pool's tests of connections, that are under way.
    connecting: Arc<Mutex<Vec<Instant>>>,
}

/// A login or a test that is under way.
pub(crate) struct Connecting {
    starts: Arc<Mutex<Vec<Instant>>>,
    since: Instant,
}

impl PoolWatch {
    /// Records that the pool waits for the server, until the result is dropped.
    pub(crate) fn connecting(&self) -> Connecting {
        let since = Instant::now();
        lock(&self.connecting).push(since);
        let starts = Arc::clone(&self.connecting);
        Connecting { starts, since }
    }

    fn longest_connecting(&self) -> Duration {
        let oldest = lock(&self.connecting).iter().min().copied();
        oldest.map(|since| since.elapsed()).unwrap_or_default()
    }
}

impl Drop for Connecting {
    fn drop(&mut self) {
        let mut starts = lock(&self.starts);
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
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The waits for the pool that have ended.
    in_pool: Duration,
    in_pool_since: Option<Instant>,
    /// True if dropping the operation counts as a timeout.
    has_outer_timeout: bool,
}

impl<'a> Operation<'a> {
    pub(crate) fn begin(name: &'static str, watch: &'a PoolWatch) -> Self {
        Self {
            name,
            watch,
            started: Instant::now(),
            state: Mutex::default(),
        }
    }

    /// Declares that the caller drops the operation only when its own timeout ends.
    pub(crate) fn expect_outer_timeout(&self) {
        self.state().has_outer_timeout = true;
    }

    /// Counts the time of `wait` as a wait for the pool.
    pub(crate) async fn in_pool<T>(&self, wait: impl Future<Output = T>) -> T {
        let since = Instant::now();
        self.state().in_pool_since = Some(since);
        let lent = wait.await;
        let mut state = self.state();
        state.in_pool = state.in_pool.saturating_add(since.elapsed());
        state.in_pool_since = None;
        lent
    }

    /// Records the duration of the operation, or its error.
    pub(crate) fn end<T>(&self, result: &Result<T, Error>) {
        self.state().has_outer_timeout = false;
        telemetry::ended(self.name, self.started.elapsed(), result);
        if let Err(Error::TimedOut(_)) = result {
            self.timed_out();
        }
    }

    /// Logs and counts the longer wait.
    pub(crate) fn timed_out(&self) {
        // While the pool itself waits for the server, the server is the cause.
        let connecting = self.watch.longest_connecting();
        let pool = {
            let state = self.state();
            let waiting = state.in_pool_since.map(|since| since.elapsed());
            let waiting = waiting.unwrap_or_default().saturating_sub(connecting);
            state.in_pool.saturating_add(waiting)
        };
        let server = self.started.elapsed().saturating_sub(pool);
        self.watch
            .warnings
            .timed_out(self.name, Waited { pool, server });
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let has_outer_timeout = self.state().has_outer_timeout;
        if has_outer_timeout {
            self.end::<()>(&Err(Error::TimedOut(self.started.elapsed())));
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
