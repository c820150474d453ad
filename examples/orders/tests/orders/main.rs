//! The service as processes, with real signals, PostgreSQL and nginx.

mod audit;
mod bad_day;
mod cluster;
mod customers;
mod in_memory;
#[path = "../../src/demo/providers.rs"]
mod providers;
mod replica;
mod trace;

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The longest wait for a condition. It is far above the usual one, for busy machines.
const PATIENCE: Duration = Duration::from_mins(1);

/// Waits until `condition` is true.
async fn until(condition_name: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < PATIENCE, "never true: {condition_name}");
        sleep(Duration::from_millis(50)).await;
    }
}

fn client() -> reqwest::Client {
    let client = reqwest::Client::builder().no_proxy().timeout(PATIENCE);
    client.build().unwrap()
}
