//! Learns the true length of a reset that the service reports as one second.
//!
//! A bucket of 10 requests that gets 100 a second is full after 0.1 s, but reports 1 s. A client
//! that waits so long uses a tenth of its quota.

use std::time::Duration;

use super::Allowance;
use super::dimension_state::Charge;

/// The shortest wait in a header that has only whole seconds. The true wait may be far shorter.
pub(super) const ROUNDED_WAIT: Duration = Duration::from_secs(1);

/// After this number of halvings, the wait is below the resolution of the timer.
const MAX_HALVINGS: u32 = 10;
/// A 429 after at most this number of halvings suggests a fixed window of one second.
const FIXED_WINDOW_MAX_HALVINGS: u32 = 3;
/// The maximum number of resets between two tests of a fixed window. Each test costs a 429.
const MAX_RESETS_BETWEEN_TESTS: u32 = 64;

/// The estimate of a rounded reset.
#[derive(Debug, Default)]
pub(super) struct Rounding {
    /// The estimate is one second, halved this many times.
    halvings: u32,
    /// The number of the newest call when the estimate was last reviewed. Only later calls show the
    /// effect.
    decided_at: u64,
    /// The number of remaining units that counts as a full limit.
    peak: u32,
    /// The number of resets until the next halving.
    skips: u32,
    /// The number of resets to skip after the next 429.
    backoff: u32,
    /// True once a reset has had a fraction of a second, which shows that the service does not
    /// round.
    is_exact: bool,
}

impl Rounding {
    /// Returns the true length of a reset of one second.
    pub(super) fn true_length_of_second(&self) -> Duration {
        ROUNDED_WAIT
            .checked_div(1 << self.halvings)
            .unwrap_or(ROUNDED_WAIT)
    }

    /// Records a report. If a call has waited and found the limit half full, the wait was too long.
    pub(super) fn record(
        &mut self,
        allowance: Allowance,
        is_rejected: bool,
        charge: &Charge,
        newest_call: u64,
    ) {
        if allowance.limit.is_some() {
            return;
        }
        self.is_exact |= allowance.reset.subsec_nanos() > 0 && allowance.reset < ROUNDED_WAIT;
        if self.is_exact {
            self.halvings = 0;
        }
        // The reset of a full limit can be longer than that of an almost empty one.
        let remaining = allowance.remaining;
        self.peak = self.peak.max(remaining);
        if self.is_exact || !allowance.is_rounded {
            return;
        }
        if !charge.probes_reset || charge.number <= self.decided_at {
            return;
        }
        self.decided_at = newest_call;
        // The limit may have become smaller, so lower the peak. Fewer than 3 units suggest a slow
        // refill instead.
        if self.halvings == 0 && remaining >= 3 {
            self.peak = remaining;
        }
        if is_rejected && (1..=FIXED_WINDOW_MAX_HALVINGS).contains(&self.halvings) {
            self.halvings = 0;
            self.skips = self.backoff;
            self.backoff = self
                .backoff
                .saturating_mul(2)
                .clamp(1, MAX_RESETS_BETWEEN_TESTS);
        } else if is_rejected || remaining < self.peak.div_ceil(8) {
            self.halvings = self.halvings.saturating_sub(1);
        } else if self.skips > 0 {
            self.skips = self.skips.saturating_sub(1);
        } else if remaining >= self.peak.div_ceil(2) {
            // Halving twice is safe if a quarter of the wait still refills two units.
            let steps = if remaining == self.peak && remaining >= 7 {
                2
            } else {
                1
            };
            self.halvings = self.halvings.saturating_add(steps).min(MAX_HALVINGS);
        }
    }
}
