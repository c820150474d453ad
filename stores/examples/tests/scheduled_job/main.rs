//! Periodic jobs on real servers.

mod page;
mod stores;
mod trial;

use std::net::SocketAddr;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use tokio::time::{Instant, sleep};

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
    let latest = Instant::now() + Duration::from_secs(60);
    while !condition().await {
        assert!(Instant::now() < latest, "it did not happen in time");
        sleep(Duration::from_millis(50)).await;
    }
}
