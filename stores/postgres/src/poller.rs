//! Polls for work with two statements and one round trip, so that an idle process costs little.
//!
//! A poll only reads, and is only an optimisation. If it finds work, or its result cannot be
//! trusted, the usual transaction follows. Its statements form an implicit transaction with the
//! usual timeouts.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::settings::{self, INDEX_SCANS_ONLY};

/// True if a poll cannot be trusted, so that the usual transaction must run:
///
/// - The connection came from the pool with an open transaction. Our `BEGIN` then reports that.
/// - The server is read-only. Its rows may be old, and a write makes us close the connection.
/// - The session is serializable. A read could then make a user's transaction fail.
const NEEDS_TRANSACTION: &str = "now() <> statement_timestamp() \
    OR current_setting('transaction_read_only') = 'on' \
    OR current_setting('transaction_isolation') = 'serializable'";

/// Collects conditions to add to the next poll on this database. That poll uses another caller's
/// connection, so subscribing needs `shared_connections`.
#[derive(Default)]
pub(crate) struct Poller {
    subscribers: Mutex<Vec<Subscriber>>,
}

struct Subscriber {
    condition: Arc<str>,
    found: oneshot::Sender<bool>,
}

/// One poll, for the condition of its caller and for those of the subscribers.
pub(crate) struct IdlePoll {
    pub(crate) sql: String,
    subscribers: Vec<Subscriber>,
}

impl Poller {
    /// Adds `condition` to the next poll of any caller, and waits for it. Returns true if
    /// `condition` may hold, or if that poll fails.
    pub(crate) async fn join_next_poll(&self, condition: Arc<str>) -> bool {
        let (found, result) = oneshot::channel();
        {
            let mut subscribers = self.subscribers.lock();
            subscribers.retain(Subscriber::is_waiting);
            subscribers.push(Subscriber { condition, found });
        }
        result.await.unwrap_or(true)
    }

    /// Begins a poll. It removes the subscribers, so a lock on their tables delays only one poll.
    pub(crate) fn begin(&self, condition: &str, limit: Duration) -> IdlePoll {
        let mut subscribers = std::mem::take(&mut *self.subscribers.lock());
        subscribers.retain(Subscriber::is_waiting);
        let mut digits = format!("({condition})::int");
        for subscriber in &subscribers {
            // Writing to a string does not fail.
            write!(digits, " || ({})::int::text", subscriber.condition).ok();
        }
        let settings = settings::statement(limit, &[INDEX_SCANS_ONLY]);
        let sql = format!(
            "{settings}; SELECT CASE WHEN {NEEDS_TRANSACTION} THEN '' ELSE '' || {digits} END"
        );
        IdlePoll { sql, subscribers }
    }
}

impl Subscriber {
    fn is_waiting(&self) -> bool {
        !self.found.is_closed()
    }
}

impl IdlePoll {
    /// Sends each subscriber its digit of the result. Returns true if the caller's own condition
    /// may hold, which only the digit 0 rules out.
    pub(crate) fn end(self, digits: &str) -> bool {
        let mut digits = digits.chars();
        let may_hold = digits.next() != Some('0');
        for subscriber in self.subscribers {
            subscriber.found.send(digits.next() != Some('0')).ok();
        }
        may_hold
    }
}
