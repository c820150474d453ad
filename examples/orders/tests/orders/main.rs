//! The service as processes, with real signals, PostgreSQL and nginx.

mod audit;
mod bad_day;
mod cluster;
mod customers;
mod in_memory;
mod noon;
#[path = "../../src/demo/providers.rs"]
mod providers;
mod repairs;
mod replica;
mod trace;

use std::time::Duration;

use reqwest::{Client, RequestBuilder};
use serde_json::Value;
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

fn client() -> Client {
    Client::builder()
        .no_proxy()
        .timeout(PATIENCE)
        .build()
        .unwrap()
}

/// Sends a request, and returns the status of its response.
async fn status(request: RequestBuilder) -> u16 {
    request.send().await.unwrap().status().as_u16()
}

/// Sends a request, and returns the body of its response.
async fn text(request: RequestBuilder) -> String {
    request.send().await.unwrap().text().await.unwrap()
}

/// Sends a request, and returns the body of a successful response.
async fn json(request: RequestBuilder) -> reqwest::Result<Value> {
    let response = request.send().await?.error_for_status()?;
    let body = response.bytes().await?;
    Ok(serde_json::from_slice(&body).unwrap())
}
