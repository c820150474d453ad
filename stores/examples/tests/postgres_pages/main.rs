//! Runs samples and advice from the pages of `mainstay-postgres`, each on a new database.

mod lock;
mod payment;
mod receiver;
mod shop;

use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use mainstay_store_tests::Engine;
use tokio::time::{sleep, timeout};

/// The limit of each wait. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns a pool once the server accepts connections.
async fn pool(engine: &Engine) -> Pool {
    let url = format!("postgres://postgres@{}/postgres", engine.server.address());
    let manager = Manager::new(url.parse().unwrap(), tokio_postgres::NoTls);
    let pool = Pool::builder(manager).max_size(8).build().unwrap();
    let connect = async {
        while pool.get().await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, connect).await.unwrap();
    pool
}
