//! Runs the program of `stores/postgres/docs/webhooks.md` as a child process, with PostgreSQL and
//! with customers that misbehave.
//!
//! The tests in `outages` and `measure` are long, so they need `--ignored`.

mod audit;
mod customers;
mod delivery;
mod endpoints;
mod measure;
mod outages;
mod responses;
mod sender;
mod world;

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The longest wait for an event.
const PATIENCE: Duration = Duration::from_mins(1);

/// Waits until `condition` is true, and panics after [`PATIENCE`].
async fn until(event: &str, mut condition: impl AsyncFnMut() -> bool) {
    let latest = Instant::now() + PATIENCE;
    while !condition().await {
        assert!(Instant::now() < latest, "waited in vain until {event}");
        sleep(Duration::from_millis(20)).await;
    }
}
