//! The pool of the production set-up. The README of `mainstay-postgres` explains its limits.

use std::time::Duration;

use deadpool_postgres::Pool;
use tower::BoxError;

const WAIT: Duration = Duration::from_secs(5); // for a connection
const STATEMENT: Duration = Duration::from_secs(5); // the database's limit
const IDLE: Duration = Duration::from_secs(5); // in a transaction

/// Returns a pool of `size` connections to the primary.
///
/// # Errors
/// If the URL is invalid.
pub fn pool(url: &str, size: usize) -> Result<Pool, BoxError> {
    use deadpool_postgres::tokio_postgres::{Config, NoTls, config::TargetSessionAttrs};
    use deadpool_postgres::{Manager, ManagerConfig, RecyclingMethod, Runtime};

    let mut server: Config = url.parse()?;
    let statement = format!("statement_timeout={}", STATEMENT.as_millis());
    let idle = format!("idle_in_transaction_session_timeout={}", IDLE.as_millis());
    let own = server.get_options().unwrap_or_default();
    server
        .options(format!("-c {statement} -c {idle} {own}"))
        .connect_timeout(Duration::from_secs(3))
        .tcp_user_timeout(Duration::from_secs(60))
        .keepalives_idle(Duration::from_secs(5))
        .keepalives_interval(Duration::from_secs(5));
    if server.get_target_session_attrs() == TargetSessionAttrs::Any {
        server.target_session_attrs(TargetSessionAttrs::ReadWrite);
    }
    let recycling_method = RecyclingMethod::Verified; // finds silent connections
    let manager = Manager::from_config(server, NoTls, ManagerConfig { recycling_method });
    let pool = Pool::builder(manager)
        .max_size(size)
        .wait_timeout(Some(WAIT))
        .create_timeout(Some(Duration::from_secs(10)))
        .recycle_timeout(Some(Duration::from_millis(500)))
        .runtime(Runtime::Tokio1);
    Ok(pool.build()?)
}
