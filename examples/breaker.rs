//! A circuit breaker stops the calls to a service that is down, and probes it until it recovers.
//! Its paused clock needs tokio's feature `test-util`.
//! `cargo run -p mainstay-tour --bin breaker` prints:
//!
//! ```text
//!  0 s: the service fails; the circuit is Closed
//!  2 s: the service fails; the circuit is Closed
//!  4 s: the service fails; the circuit is Open
//!  6 s: the breaker rejects the call; the circuit is Open
//!  8 s: the breaker rejects the call; the circuit is Open
//! 10 s: the service fails; the circuit is Open
//! 12 s: the breaker rejects the call; the circuit is Open
//! 14 s: the breaker rejects the call; the circuit is Open
//! 16 s: the service responds; the circuit is Closed
//! 18 s: the service responds; the circuit is Closed
//! ```

use std::io;
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::{ConfigError, Error};
use tokio::time::{Instant, sleep};
use tower::{ServiceBuilder, ServiceExt};

/// Fails for the first 12 seconds.
async fn fetch_stock(second: u64) -> io::Result<()> {
    if second < 12 {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(())
}

// The paused clock skips the waits. In your own program, write `#[tokio::main]`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), ConfigError> {
    // Open for 5 seconds after 3 consecutive failures. The default settings need more calls.
    // If a call can hang, add a timeout inside this breaker: it does not count cancelled calls.
    let open_duration = Duration::from_secs(5);
    let config = BreakerConfig::textbook(open_duration).consecutive_failures(3);
    let breaker = BreakerLayer::new("stock", config)?;
    let circuit = breaker.handle();
    let stock = ServiceBuilder::new()
        .layer(breaker)
        .layer(mainstay::error::layer())
        .service_fn(fetch_stock);

    let start = Instant::now();
    for _ in 0..10 {
        let second = start.elapsed().as_secs();
        let result = match stock.clone().oneshot(second).await {
            Ok(()) => "the service responds",
            Err(Error::Rejected(_)) => "the breaker rejects the call",
            Err(_) => "the service fails",
        };
        let state = circuit.state();
        println!("{second:2} s: {result}; the circuit is {state:?}");
        sleep(Duration::from_secs(2)).await;
    }
    Ok(())
}
