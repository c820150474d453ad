//! A retry layer retries a transient error, and returns a permanent error at once.
//! `cargo run -p mainstay-tour --bin retry` prints:
//!
//! ```text
//!   an attempt returns Err(Busy)
//!   an attempt returns Err(Busy)
//!   an attempt returns Ok("in stock")
//! item 7: in stock
//!   an attempt returns Err(NotFound)
//! item 8: not found
//! ```

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::{ConfigError, Error};
use tower::{ServiceBuilder, ServiceExt};

#[derive(Debug)]
enum StockError {
    Busy,
    NotFound,
}

/// Stands in for another service, which is busy for two requests and has only item 7.
/// A database needs other settings: see `docs/databases.md`.
async fn fetch_stock(item: u32) -> Result<&'static str, StockError> {
    static REQUESTS: AtomicU32 = AtomicU32::new(0);
    let result = if REQUESTS.fetch_add(1, Ordering::Relaxed) < 2 {
        Err(StockError::Busy)
    } else if item == 7 {
        Ok("in stock")
    } else {
        Err(StockError::NotFound)
    };
    println!("  an attempt returns {result:?}");
    result
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ConfigError> {
    // Make up to 4 attempts. The backoff doubles, and each wait is a random part of it.
    let config = RetryConfig::from(4)
        .base_delay(Duration::from_millis(100))
        .max_delay(Duration::from_secs(2));
    let is_busy = |error: &StockError| matches!(error, StockError::Busy);
    let stock = ServiceBuilder::new()
        // The request must be safe to run twice.
        .layer(RetryLayer::new("stock", config)?.retry_if(is_busy))
        .layer(mainstay::error::layer())
        .service_fn(fetch_stock);

    for item in [7, 8] {
        match stock.clone().oneshot(item).await {
            Ok(response) => println!("item {item}: {response}"),
            Err(Error::Inner(StockError::Busy)) => println!("item {item}: still busy"),
            Err(Error::Inner(StockError::NotFound)) => println!("item {item}: not found"),
            Err(other) => println!("item {item}: {other:?}"),
        }
    }
    Ok(())
}
