//! Enforces a minimum time between two starts of a background action.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time before which the action must not start again.
#[derive(Debug, Default)]
pub(crate) struct Interval(Mutex<Option<Instant>>);

impl Interval {
    /// If the last interval is over, starts one of this length and returns true.
    pub(crate) fn start(&self, now: Instant, length: Duration) -> bool {
        // Another request is checking at the same time.
        let Some(mut ends) = self.0.try_lock() else {
            return false;
        };
        let is_over = ends.is_none_or(|ends| ends <= now);
        if is_over {
            *ends = now.checked_add(length);
        }
        is_over
    }

    /// Replaces the current interval.
    pub(crate) fn restart(&self, now: Instant, length: Duration) {
        *self.0.lock() = now.checked_add(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_starts_at_first_and_after_each_interval() {
        let (interval, start, second) =
            (Interval::default(), Instant::now(), Duration::from_secs(1));
        assert!(interval.start(start, second));
        assert!(!interval.start(start + second - Duration::from_nanos(1), second));
        assert!(interval.start(start + second, second));
        interval.restart(start, second * 5);
        assert!(!interval.start(start + second * 4, second));
    }
}
