//! Periodic jobs on real servers.

mod many;
mod page;
mod stores;
mod trial;

use std::net::SocketAddr;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use tokio::time::{sleep, timeout};

fn pool(address: SocketAddr, size: usize) -> Pool {
    let url = format!("postgres://postgres@{address}/postgres");
    let manager = Manager::new(url.parse().unwrap(), tokio_postgres::NoTls);
    Pool::builder(manager).max_size(size).build().unwrap()
}

/// Returns a pool once the server accepts connections.
async fn ready_pool(address: SocketAddr) -> Pool {
    let pool = pool(address, 8);
    eventually(async || pool.get().await.is_ok()).await;
    pool
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !condition().await {
            sleep(Duration::from_millis(50)).await;
        }
    };
    // The condition can hang too, as on a connection that still runs a query.
    let waited = timeout(Duration::from_secs(60), wait).await;
    assert!(waited.is_ok(), "it did not happen in time");
}
