//! Looks for work with two statements and one round trip, so that an idle process costs little.
//!
//! A look only reads, and only spares an operation: if it finds work, or cannot be trusted, the
//! usual transaction follows. Its statements form an implicit transaction with the usual timeouts.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::settings::{self, PLANS};

/// True if only a transaction of our own gives the right result:
///
/// - The connection was lent inside a transaction. Our `BEGIN` then reports that.
/// - The server is read-only. Its rows may be old, and a write makes us close the connection.
/// - The session is serializable. A read could then make a user's transaction fail.
const UNUSUAL: &str = "now() <> statement_timestamp() \
    OR current_setting('transaction_read_only') = 'on' \
    OR current_setting('transaction_isolation') = 'serializable'";

/// The conditions that wait for the next look of any part of a database. That look uses another
/// caller's connection, so only parts with shared connections may ride.
#[derive(Default)]
pub(crate) struct Lookout {
    riders: Mutex<Vec<Rider>>,
}

struct Rider {
    condition: Arc<str>,
    found: oneshot::Sender<bool>,
}

/// One look, for the condition of its owner and for those of the riders.
pub(crate) struct Look {
    pub(crate) sql: String,
    riders: Vec<Rider>,
}

impl Lookout {
    /// Waits until another part looks, and returns true if `condition` may hold. It also returns
    /// true if that look fails.
    pub(crate) async fn ride(&self, condition: Arc<str>) -> bool {
        let (found, result) = oneshot::channel();
        {
            let mut riders = self.riders();
            riders.retain(Rider::waits);
            riders.push(Rider { condition, found });
        }
        result.await.unwrap_or(true)
    }

    /// Begins a look. The riders leave the lookout, so a locked table of theirs delays one look.
    pub(crate) fn begin(&self, condition: &str, limit: Duration) -> Look {
        let mut riders = std::mem::take(&mut *self.riders());
        riders.retain(Rider::waits);
        let mut digits = format!("({condition})::int");
        for rider in &riders {
            // Writing to a string does not fail.
            write!(digits, " || ({})::int::text", rider.condition).ok();
        }
        let settings = settings::statement(limit, &[PLANS]);
        let sql = format!("{settings}; SELECT CASE WHEN {UNUSUAL} THEN '' ELSE '' || {digits} END");
        Look { sql, riders }
    }

    fn riders(&self) -> MutexGuard<'_, Vec<Rider>> {
        self.riders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rider {
    fn waits(&self) -> bool {
        !self.found.is_closed()
    }
}

impl Look {
    /// Passes on the result, which has a digit for each condition. Returns true if the owner's
    /// condition may hold. Only a zero rules that out.
    pub(crate) fn end(self, digits: &str) -> bool {
        let mut digits = digits.chars();
        let may_hold = digits.next() != Some('0');
        for rider in self.riders {
            rider.found.send(digits.next() != Some('0')).ok();
        }
        may_hold
    }
}
