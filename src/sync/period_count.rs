//! Counts events in periods, without a lock or a timer.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The number of events in the current period. The first event after a period starts the next one.
///
/// Loom does not model it: only the log depends on it. An event that races the start of a period
/// may count for the period before.
#[derive(Debug, Default)]
pub(crate) struct PeriodCount {
    first_event: OnceLock<Instant>,
    /// The start of the current period, in seconds after the first event.
    start: AtomicU32,
    count: AtomicU32,
}

impl PeriodCount {
    /// Adds an event, and returns its number within the period.
    pub(crate) fn add(&self, now: Instant, period: Duration) -> u32 {
        let age = now.saturating_duration_since(*self.first_event.get_or_init(|| now));
        let second = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
        let next_start = |start| {
            let has_ended = u64::from(second.saturating_sub(start)) >= period.as_secs();
            has_ended.then_some(second)
        };
        // Ordering: Relaxed suffices, because no other memory depends on these numbers.
        let relaxed = Ordering::Relaxed;
        if self
            .start
            .fetch_update(relaxed, relaxed, next_start)
            .is_ok()
        {
            self.count.store(0, relaxed);
        }
        self.count.fetch_add(1, relaxed).saturating_add(1)
    }
}
