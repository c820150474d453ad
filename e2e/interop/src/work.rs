//! The handler behind every server.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use mainstay::Deadline;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// The request. It is the query of a URL over HTTP, and the message over gRPC.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Work {
    /// The duration of the work.
    pub(crate) ms: u64,
    /// True if the request fails.
    pub(crate) fails: bool,
}

/// The response.
#[derive(Debug, Serialize)]
pub(crate) struct Done {
    /// The number of this execution.
    run: u32,
    /// The remaining time when the handler started.
    left_ms: Option<u128>,
}

impl Work {
    pub(crate) async fn run(&self) -> Done {
        static RUNS: AtomicU32 = AtomicU32::new(0);
        let left = Deadline::current().map(|deadline| deadline.remaining(Instant::now()));
        let run = RUNS.fetch_add(1, Relaxed) + 1;
        sleep(Duration::from_millis(self.ms)).await;
        let left_ms = left.map(|left| left.as_millis());
        Done { run, left_ms }
    }
}
