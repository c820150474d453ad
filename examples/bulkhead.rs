//! A bulkhead limits the concurrent calls to a slow service. Of four calls, two run, one waits, and
//! one is rejected. `cargo run -p mainstay-tour --bin bulkhead` prints:
//!
//! ```text
//! call 1 starts
//! call 2 starts
//! call 4 is rejected: bulkhead_full
//! call 3 starts
//! 3 of 4 calls succeeded
//! ```

use std::io;
use std::time::Duration;

use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::{ConfigError, Error};
use tower::{ServiceBuilder, ServiceExt};

async fn slow_query(number: u32) -> io::Result<()> {
    println!("call {number} starts");
    tokio::time::sleep(Duration::from_millis(500)).await;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ConfigError> {
    let config = BulkheadConfig::from(2)
        .queue(1)
        .max_wait(Duration::from_secs(60));
    let reports = ServiceBuilder::new()
        .layer(BulkheadLayer::new("reports", config)?)
        .layer(mainstay::error::layer())
        .service_fn(slow_query);

    let call = async |number| {
        // All clones share the limit.
        let result = reports.clone().oneshot(number).await;
        if let Err(Error::Rejected(why)) = &result {
            println!("call {number} is rejected: {}", why.kind());
        }
        result
    };
    let results: [_; 4] = tokio::join!(call(1), call(2), call(3), call(4)).into();
    let succeeded = results.iter().filter(|result| result.is_ok()).count();
    println!("{succeeded} of 4 calls succeeded");
    Ok(())
}
