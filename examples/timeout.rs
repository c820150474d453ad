//! A timeout cancels a call that hangs. `cargo run -p mainstay-tour --bin timeout` prints:
//!
//! ```text
//! item 1: in stock
//! item 2: cancelled after 500ms
//! item 3: in stock
//! ```

use std::io;
use std::time::Duration;

use mainstay::timeout::TimeoutLayer;
use mainstay::{Error, Kind};
use tower::{BoxError, ServiceBuilder, ServiceExt};

/// Hangs for item 2.
async fn fetch_stock(item: u32) -> io::Result<&'static str> {
    if item == 2 {
        std::future::pending::<()>().await;
    }
    Ok("in stock")
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let limit = Duration::from_millis(500);
    let stock = ServiceBuilder::new()
        .layer(TimeoutLayer::new("stock", limit)?)
        // `Error<io::Error>` can also hold the timeout.
        .layer(mainstay::error::layer())
        .service_fn(fetch_stock);

    for item in 1..=3 {
        match stock.clone().oneshot(item).await {
            Ok(response) => println!("item {item}: {response}"),
            Err(Error::Rejected(why)) if why.kind() == Kind::Timeout => {
                println!("item {item}: cancelled after {limit:?}");
            }
            Err(other) => return Err(other.into()),
        }
    }
    Ok(())
}
