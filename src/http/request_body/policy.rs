//! Decides when a request body is too slow.
//!
//! # Invariants
//! - I1: a body starts with an allowance of `idle`. Waiting uses it up, and each `min_rate` bytes
//!   add a second.
//! - I2: the allowance never exceeds `idle`, so a fast start does not allow a longer stall later.
//! - I3: only the time in which the handler waits for data counts.

use std::time::Duration;

use crate::time::{self, Instant};

use super::RequestBodyConfig;

/// If the handler polls this long after its allowance ran out and finds data, it was busy and not
/// waiting. That time is not deducted.
const BUSY_READER_DELAY: Duration = Duration::from_secs(1);

/// The time for which a handler may still wait for one body.
#[derive(Debug)]
pub(super) struct Allowance {
    idle: Duration,
    min_rate: u32,
    left: Duration,
    waiting_since: Option<Instant>,
}

impl Allowance {
    pub(super) fn new(config: &RequestBodyConfig) -> Self {
        Self {
            idle: *config.idle,
            min_rate: config.min_rate,
            left: *config.idle,
            waiting_since: None,
        }
    }

    pub(super) const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Starts a wait for data. Returns the time at which the body fails, or `None` for no limit.
    pub(super) fn wait(&mut self, now: Instant) -> Option<Instant> {
        time::after(*self.waiting_since.get_or_insert(now), self.left)
    }

    /// Records received data. Calls `now` only if the handler was waiting.
    pub(super) fn receive(&mut self, bytes: usize, now: impl FnOnce() -> Instant) {
        if let Some(since) = self.waiting_since.take() {
            let waited = now().saturating_duration_since(since);
            if waited < self.left.saturating_add(BUSY_READER_DELAY) {
                self.left = self.left.saturating_sub(waited);
            }
        }
        if bytes > 0 {
            let seconds = Duration::from_secs(u64::try_from(bytes).unwrap_or(u64::MAX));
            let earned = seconds.checked_div(self.min_rate).unwrap_or(self.idle);
            self.left = self.left.saturating_add(earned).min(self.idle);
        }
    }
}
