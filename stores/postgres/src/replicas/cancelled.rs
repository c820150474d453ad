//! Decides when to close the connection of a statement whose call was cancelled.
//!
//! A closure has its own transactions, so a local `statement_timeout` does not apply to it. The
//! server ends the statement when it finds the connection closed. No session is terminated by its
//! id, because behind a pooler it may serve another client.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::Error;
use crate::driver::{BEGIN, Request, Source};
use crate::server::within;

/// How long a statement keeps its pool slot if closing the connection would not end it.
const SLOT_HOLD_TIME: Duration = Duration::from_secs(30);
/// The timeout of one query for stalled commits, and the pause before the next.
const PAUSE: Duration = Duration::from_secs(2);

/// Makes the session notice a closed connection during a statement, and returns the setting. Some
/// operating systems cannot do that.
pub(super) const WATCH_CONNECTION: &str = "
DO $$ BEGIN SET client_connection_check_interval = 250;
EXCEPTION WHEN invalid_parameter_value THEN END $$;
SELECT current_setting('client_connection_check_interval')";

/// Finds commits that wait for a synchronous standby. A closed connection does not end that wait.
const STALLED: &str = "
SELECT 1 FROM pg_stat_activity WHERE usename = session_user AND wait_event = 'SyncRep'
    AND query_start < clock_timestamp() - interval '100 ms' LIMIT 1";

/// Handles the cancelled statements of one pool.
pub(super) struct CancelledStatements {
    source: Arc<dyn Source>,
    /// Allows one query for stalled commits at a time, so a busy server gets one extra connection.
    stall_query_lock: Mutex<()>,
}

impl CancelledStatements {
    pub(super) fn new(source: Arc<dyn Source>) -> Self {
        let stall_query_lock = Mutex::new(());
        Self {
            source,
            stall_query_lock,
        }
    }

    /// Returns when the connection should be closed. `is_watched` is true if its session would
    /// notice that.
    pub(super) async fn until_closing(&self, is_watched: bool) {
        // A pool of the user's own may keep the socket open until the statement has ended.
        let is_known_pool = self.source.open().is_some();
        if !(is_watched && is_known_pool) {
            sleep(SLOT_HOLD_TIME).await;
        }
        while within(PAUSE, self.is_stalled()).await.unwrap_or(false) {
            sleep(PAUSE).await;
        }
    }

    async fn is_stalled(&self) -> Result<bool, Error> {
        let _turn = self.stall_query_lock.lock().await;
        // The pool may be full of such statements.
        let open = self.source.open().unwrap_or_else(|| self.source.lend());
        let request = Request {
            before: Some(BEGIN),
            sql: STALLED,
            parameters: &[],
            is_prepared: false,
            after: Some("END"),
        };
        Ok(!open.await?.query(request).await?.is_empty())
    }
}
