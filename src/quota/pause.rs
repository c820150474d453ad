//! Pauses all calls after a 429, and detects a service that asks for longer waits than it needs.
//!
//! The calls that a pause has delayed are sent together. A token bucket with a small burst rejects
//! most of them, which starts the next pause. Without probes, that cycle would never end.

use std::time::Duration;

use crate::time::Instant;

use super::dimension_state::Charge;
use super::rounding::ROUNDED_WAIT;

/// Probes are due after a sixteenth and after a quarter of a pause.
const PROBE_DIVISORS: &[u32] = &[16, 4];

/// The waits that the service has asked for.
#[derive(Debug, Default)]
pub(super) struct Pause {
    current: Option<Wait>,
    /// The remaining [`PROBE_DIVISORS`] of the current pause.
    probes: &'static [u32],
    /// The number of the last call that a pause has delayed.
    last_held: u64,
    /// The last requested wait during which the service accepted a probe. The layer ignores
    /// requests for a wait up to this length.
    too_long: Option<Wait>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    start: Instant,
    length: Duration,
}

impl Pause {
    /// Ends the pause if it is over. `last_waiting` is the call number that the last queued call
    /// will get.
    pub(super) fn advance(&mut self, last_waiting: u64, max_age: Duration, now: Instant) {
        self.too_long.take_if(|wait| wait.age(now) >= max_age);
        if let Some(wait) = &mut self.current {
            wait.length = wait.length.min(max_age);
        }
        let is_over = |wait: &mut Wait| wait.age(now) >= wait.length;
        if self.current.take_if(is_over).is_some() {
            self.last_held = last_waiting;
        }
    }

    /// Returns the time until the pause ends.
    pub(super) fn remaining(&self, now: Instant) -> Duration {
        self.current.map_or(Duration::ZERO, |wait| {
            wait.length.saturating_sub(wait.age(now))
        })
    }

    /// Returns the time until the next call can pass, which may be a probe.
    pub(super) fn time_until_next_call(&self, now: Instant) -> Duration {
        let remaining = self.remaining(now);
        let probe = || {
            // A probe in the second half proves nothing: a wait of 2 s may be 1.1 s rounded up.
            let wait = self.current.filter(|wait| wait.age(now) < remaining)?;
            let due = wait.length.checked_div(*self.probes.first()?)?;
            Some(due.saturating_sub(wait.age(now)))
        };
        probe().unwrap_or(remaining)
    }

    /// Records a call that passes. If it is a probe, returns the length of the pause.
    pub(super) fn pass(&mut self) -> Option<Duration> {
        let wait = self.current?;
        self.probes = self.probes.get(1..)?;
        Some(wait.length)
    }

    /// Records a response that is not a 429.
    pub(super) fn record_accepted(&mut self, charge: &Charge, now: Instant) {
        if let Some(length) = charge.probes_pause {
            self.too_long = Some(Wait { start: now, length });
            self.current.take_if(|wait| wait.length <= length);
        }
    }

    /// Records a 429 that asks for a wait of `length`.
    pub(super) fn record_rejected(&mut self, charge: &Charge, length: Duration, now: Instant) {
        let is_too_long = self.too_long.is_some_and(|wait| length <= wait.length);
        let confirms_pause = Some(length) <= charge.probes_pause;
        if is_too_long || confirms_pause || length <= self.remaining(now) {
            return;
        }
        let extends_pause = self.current.is_some_and(|wait| length <= wait.length);
        let keeps_probes = extends_pause && !self.probes.is_empty();
        let may_be_too_long =
            length == ROUNDED_WAIT || charge.number <= self.last_held || keeps_probes;
        self.probes = if may_be_too_long { PROBE_DIVISORS } else { &[] };
        self.current = Some(Wait { start: now, length });
    }
}

impl Wait {
    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.start)
    }
}
