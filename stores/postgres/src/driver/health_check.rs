//! Health checks of all idle connections, after one connection has shown a fault.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::{sleep, timeout};

use crate::telemetry;

use super::{Borrower, Source};

/// The timeout of one health check, and the shortest time between two rounds of checks.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Detects unresponsive connections.
pub(crate) const RESPONDS: &str = "SELECT 1";
/// Detects connections to a standby. It raises the SQLSTATE `P0001`.
pub(crate) const ACCEPTS_WRITES: &str = "DO $$ BEGIN
    IF current_setting('transaction_read_only') = 'on' THEN RAISE 'mainstay: read-only'; END IF;
END $$";
/// Detects connections that may have lost their prepared statements.
pub(crate) const HAS_STATEMENTS: &str = "DO $$ BEGIN
    IF NOT EXISTS (TABLE pg_prepared_statements) THEN RAISE 'mainstay: no statements'; END IF;
END $$";

impl Borrower {
    /// Runs `test` on all idle connections in the background, and closes those that fail. Call it
    /// when one connection has that fault: otherwise each of the others would fail an operation.
    pub(crate) fn check_idle(&self, test: &'static str) {
        let Ok(idle_check_lock) = Arc::clone(&self.idle_check_lock).try_lock_owned() else {
            return;
        };
        let pool = Arc::clone(&self.pool);
        tokio::spawn(async move {
            let idle = pool.usage().map_or(0, |usage| usage.idle);
            let tests = join_all((0..idle).map(|_| test_idle(&*pool, test)));
            join(tests, sleep(CHECK_TIMEOUT)).await;
            drop(idle_check_lock);
        });
    }
}

async fn test_idle(pool: &dyn Source, test: &str) {
    // A pool that tests the connection itself closes it if this future is dropped.
    let Ok(Ok(mut link)) = timeout(CHECK_TIMEOUT, pool.lend()).await else {
        return;
    };
    let responded = timeout(CHECK_TIMEOUT, link.batch(test)).await;
    if !matches!(responded, Ok(Ok(()))) {
        telemetry::closed();
        link.close();
    }
}
