//! The settings of this crate's transactions.
//!
//! All are local to the transaction. So they work behind a pooler, and none stays on a connection.

use std::time::Duration;

use crate::server::millis;

/// How long a statement waits for a lock. It is sent again if its caller still waits, so a
/// cancelled statement soon leaves the server.
const LOCK_WAIT: Duration = Duration::from_millis(500);

/// Allows the planner only index scans in the order of the index. The few remaining sorts get a
/// huge estimated cost, which would trigger JIT compilation, so that is off too. A scan by `ctid`
/// is allowed even if the server's settings forbid it, because the outbox deletes rows that way.
pub(crate) const INDEX_SCANS_ONLY: &str = "set_config('enable_seqscan', 'off', true), \
    set_config('enable_bitmapscan', 'off', true), \
    set_config('enable_tidscan', 'on', true), \
    set_config('enable_sort', 'off', true), \
    set_config('jit', 'off', true)";

/// The commit does not wait until it is on the disk.
pub(crate) const ASYNC_COMMIT: &str = "set_config('synchronous_commit', 'off', true)";

/// The commit waits until it is on the disk. A stronger setting is kept.
#[cfg(any(feature = "saga", feature = "replication"))]
pub(crate) const DURABLE: &str = "CASE current_setting('synchronous_commit') \
    WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END";

/// Returns one statement that sets the timeouts and the `further` settings.
///
/// It cannot be a part of the statement that does the work. The server starts the timer of a
/// statement, locks its tables and plans it before it calls any function.
pub(crate) fn statement(limit: Duration, further: &[&str]) -> String {
    let lock_wait = millis(LOCK_WAIT);
    let limit = millis(limit);
    let timeouts = format!(
        "set_config('lock_timeout', '{lock_wait}', true), \
         set_config('statement_timeout', '{limit}', true), \
         set_config('idle_in_transaction_session_timeout', '{limit}', true)"
    );
    let all = [&[timeouts.as_str()], further].concat();
    format!("SELECT {}", all.join(", "))
}
