//! A token counter that stays between zero and its capacity.

use crate::sync::atomic::{AtomicU64, Ordering};

/// Tokens that many threads take and return.
///
/// # Invariants
/// - T1: the number of tokens is never below zero and never above the capacity.
/// - T2: two threads never take the same token.
// Ordering: Relaxed suffices throughout. Each step is one read-modify-write of a single word, and
// no other memory depends on a token.
#[derive(Debug)]
pub(super) struct TokenBucket {
    left: AtomicU64,
    capacity: u64,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub(super) fn full(capacity: u64) -> Self {
        Self {
            left: AtomicU64::new(capacity),
            capacity,
        }
    }

    pub(super) fn left(&self) -> u64 {
        self.left.load(Ordering::Relaxed)
    }

    /// Takes `count` tokens, or none if there are fewer. Returns whether it took them.
    #[must_use]
    pub(super) fn take(&self, count: u64) -> bool {
        self.update(|left| left.checked_sub(count))
    }

    /// Takes `count` tokens, or all if there are fewer.
    pub(super) fn drain(&self, count: u64) {
        self.update(|left| (left > 0).then(|| left.saturating_sub(count)));
    }

    /// Puts `count` tokens back, up to the capacity.
    pub(super) fn put(&self, count: u64) {
        self.update(|left| {
            (left < self.capacity).then(|| left.saturating_add(count).min(self.capacity))
        });
    }

    /// Applies `next`, which returns `None` if nothing changes. A full bucket is then only read,
    /// not written.
    fn update(&self, next: impl FnMut(u64) -> Option<u64>) -> bool {
        self.left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next)
            .is_ok()
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_between_zero_and_capacity_t1() {
        let tokens = TokenBucket::full(10);
        tokens.put(u64::MAX);
        assert_eq!(tokens.left(), 10);
        assert!(!tokens.take(11));
        assert!(tokens.take(10) && tokens.take(0) && !tokens.take(1));
        tokens.put(3);
        tokens.drain(u64::MAX);
        assert_eq!(tokens.left(), 0);
        tokens.put(u64::MAX);
        assert_eq!(tokens.left(), 10);
    }
}
