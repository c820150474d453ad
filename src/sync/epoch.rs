//! Detects that an event has happened on any thread.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU32, Ordering};

/// Detects that an event has happened since a given moment.
///
/// The number is odd while an observer may hold it, and the next event makes it even. So events
/// without observers write nothing, and neither do observers without events.
// Ordering: Relaxed suffices, because the number guards no other data. It has no loom test, because
// loom's atomics cannot be in a static.
#[derive(Debug)]
pub(crate) struct Epoch(AtomicU32);

impl Epoch {
    pub(crate) const fn new() -> Self {
        Self(AtomicU32::new(0))
    }

    /// Returns the current number, for a later call of [`has_advanced`](Self::has_advanced).
    #[inline]
    pub(crate) fn observe(&self) -> NonZeroU32 {
        let mut number = self.0.load(Ordering::Relaxed);
        if number & 1 == 0 {
            number = self.0.fetch_or(1, Ordering::Relaxed);
        }
        NonZeroU32::MIN | number
    }

    /// Records an event.
    #[inline]
    pub(crate) fn advance(&self) {
        let next = |number: u32| (number & 1 == 1).then(|| number.wrapping_add(1));
        _ = self
            .0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }

    pub(crate) fn has_advanced(&self, observed: NonZeroU32) -> bool {
        self.0.load(Ordering::Relaxed) != observed.get()
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn only_an_event_after_the_observation_counts() {
        for start in [0, 1, u32::MAX - 1, u32::MAX] {
            let epoch = Epoch(AtomicU32::new(start));
            let first = epoch.observe();
            epoch.observe();
            assert!(!epoch.has_advanced(first));
            epoch.advance();
            let second = epoch.observe();
            assert!(epoch.has_advanced(first));
            assert!(!epoch.has_advanced(second));
        }
    }

    #[test]
    fn other_threads_never_hide_an_event() {
        let epoch = Epoch::new();
        let run = || {
            for _ in 0..100_000 {
                let observed = epoch.observe();
                epoch.advance();
                assert!(epoch.has_advanced(observed));
            }
        };
        thread::scope(|scope| {
            scope.spawn(run);
            run();
        });
    }
}
