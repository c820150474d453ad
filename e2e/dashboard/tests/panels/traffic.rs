//! Callers, and counts that do not depend on the layers' metrics.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use mainstay::{Rejection, StackError};
use tokio::time::sleep;

/// The events that the callers and the services of one test have seen.
#[derive(Clone, Copy)]
pub struct Tally(&'static Mutex<Vec<(String, Duration)>>);

impl Tally {
    pub fn new() -> Self {
        Self(Box::leak(Box::default()))
    }

    pub fn add(self, event: &str) {
        self.add_duration(event, Duration::ZERO);
    }

    pub fn add_duration(self, event: &str, duration: Duration) {
        self.0.lock().unwrap().push((event.to_owned(), duration));
    }

    /// Adds `ok`, `error`, or the kind of a rejection.
    pub fn add_result<T>(self, result: Result<T, impl StackError>) {
        match result.map_err(|error| error.rejection().map(Rejection::kind)) {
            Ok(_) => self.add("ok"),
            Err(None) => self.add("error"),
            Err(Some(kind)) => self.add(kind.label()),
        }
    }

    pub fn count(self, event: &str) -> f64 {
        self.durations(event).len() as f64
    }

    pub fn percentile(self, event: &str, percent: usize) -> Duration {
        let mut durations = self.durations(event);
        durations.sort();
        durations[(durations.len() * percent).div_ceil(100) - 1]
    }

    fn durations(self, event: &str) -> Vec<Duration> {
        let events = self.0.lock().unwrap();
        let matching = events.iter().filter(|(name, _)| name == event);
        matching.map(|(_, duration)| *duration).collect()
    }
}

/// Starts a call after each `gap`, even if earlier calls still run. `call` gets the call's number.
pub async fn send(calls: u32, gap: Duration, call: impl AsyncFn(u32)) {
    let delayed = async |number| {
        sleep(gap * number).await;
        call(number).await;
    };
    let calls: FuturesUnordered<_> = (0..calls).map(delayed).collect();
    calls.count().await;
}

pub const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}
