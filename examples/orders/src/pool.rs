//! The pool of the production set-up. The README of `mainstay-postgres` explains its limits.

use std::time::Duration;

use sqlx::PgPool as Pool;
use tokio::time::timeout;
use tower::BoxError;

/// The longest wait for a connection. A much shorter one would abort slow connection attempts.
pub(crate) const WAIT: Duration = Duration::from_secs(5);
/// The database's limit for one statement.
pub(crate) const STATEMENT: Duration = Duration::from_secs(5);
/// The longest pause in a transaction. A retried booking waits this long for a silent one.
const IDLE: Duration = Duration::from_secs(5);

pub(crate) fn pool(url: &str, size: u32) -> Result<Pool, BoxError> {
    use sqlx::{Connection as _, PgConnection, postgres::PgConnectOptions};

    async fn ping(connection: &mut PgConnection, limit: Duration) -> sqlx::Result<bool> {
        let reply = timeout(limit, connection.ping()).await;
        reply.map_err(std::io::Error::from)?.map(|()| true)
    }

    let server: PgConnectOptions = url.parse()?;
    let own = server.get_options().unwrap_or_default();
    let mut limits = vec![
        ("statement_timeout", STATEMENT.as_millis()),
        ("idle_in_transaction_session_timeout", IDLE.as_millis()),
    ];
    limits.retain(|(name, _)| !own.contains(name));
    let options = sqlx::postgres::PgPoolOptions::new()
        .max_connections(size)
        .acquire_timeout(WAIT)
        .test_before_acquire(false) // that test has no time limit of its own
        .before_acquire(|idle, _| Box::pin(ping(idle, Duration::from_millis(500))))
        // A cancelled call's query may still run, so this test waits longer.
        .after_release(|used, _| Box::pin(ping(used, STATEMENT)));
    Ok(options.connect_lazy_with(server.options(limits)))
}
