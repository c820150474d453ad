//! A request that passes through three services, with a deadline of 250 ms.
//!
//! The caller calls `edge` (axum), which calls `middle` (axum), which calls `leaf` (tonic), over
//! sockets. The leaf fails once and is retried, and then takes longer than the deadline. Each
//! service prints its trace, its caller's span, the attempt number and the remaining time.
//!
//! ```text
//! cargo run --release -p mainstay-rigs --bin chain
//! ```
//!
//! The program fails in these cases:
//!
//! - A service is not in the caller's trace.
//! - A service has more time than its caller.
//! - A service still runs after the caller has gone, for longer than the margin and the slack for a
//!   busy machine.

mod edge;
mod hop;
mod leaf;
mod middle;

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::Instant;
use tower::BoxError;

use hop::Journal;

/// The deadline that the caller sets.
const TIME: Duration = Duration::from_millis(250);
/// The time that each service reserves for its own response.
const MARGIN: Duration = Duration::from_millis(10);
/// The delay of a timer on a busy machine.
const SLACK: Duration = Duration::from_millis(100);

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let journal = Journal::default();
    let leaf = leaf::serve(journal.clone())?;
    let middle = middle::serve(leaf, journal.clone()).await?;
    let edge = edge::serve(middle, journal.clone()).await?;

    let request = http::Request::get(format!("http://{edge}/"))
        .header("traceparent", format!("00-{TRACE}-00f067aa0ba902b7-01"))
        .header("x-request-timeout-ms", TIME.as_millis().to_string())
        .body(Full::<Bytes>::default())?;
    let client = Client::builder(TokioExecutor::new()).build_http();

    println!("caller  trace {TRACE}  parent 00f067aa0ba902b7             {TIME:?} deadline");
    let start = Instant::now();
    let response = client.request(request).await?;
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    let received = Instant::now();
    println!(
        "caller  {status} after {:?}: {}",
        received - start,
        body.escape_ascii()
    );

    // Gives services that are still running the time to finish, so that the journal contains them.
    tokio::time::sleep(Duration::from_secs(3)).await;
    journal.check(start + TIME, received)
}
