//! Counts events in periods, without a lock or a timer.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

/// The number of events in the current period. The first event after a period starts the next one.
///
/// Loom does not model it: only the log depends on it. An event that races the end of a period may
/// get a number of that period.
#[derive(Debug, Default)]
pub(crate) struct PeriodCount {
    /// The [second](second_of) in which the current period began, or 0 before the first event.
    start: AtomicU32,
    count: AtomicU32,
}

impl PeriodCount {
    /// Adds an event, and returns its number within the period.
    pub(crate) fn add(&self, now: Instant, period: Duration) -> u32 {
        // Ordering: Relaxed suffices, because no other memory depends on these numbers.
        let second = second_of(now);
        // The write comes first, so that a thread fetches the cache line only once.
        let earlier = self.count.fetch_add(1, Relaxed);
        let start = self.start.load(Relaxed);
        if u64::from(second.saturating_sub(start)) >= period.as_secs() {
            let restarted = self.start.compare_exchange(start, second, Relaxed, Relaxed);
            if restarted.is_ok() && start != 0 {
                self.count.fetch_sub(earlier, Relaxed);
                return 1;
            }
        }
        earlier.saturating_add(1)
    }
}

/// Numbers the seconds. The process's first event is in the middle of the range, because the paused
/// clock of another runtime can be earlier.
fn second_of(now: Instant) -> u32 {
    const MIDDLE: u32 = u32::MAX / 2;
    static FIRST: OnceLock<Instant> = OnceLock::new();
    let first = *FIRST.get_or_init(|| now);
    let seconds = |time: Duration| u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
    match now.checked_duration_since(first) {
        Some(later) => MIDDLE.saturating_add(seconds(later)),
        None => MIDDLE.saturating_sub(seconds(first.duration_since(now))),
    }
}
