//! The thresholds at which a closed circuit opens.

use crate::value::Ratio;

use super::config::{BreakerConfig, Rule};
use super::policy::outage::OutageDetector;
use super::state::Cause;
use super::window::Counts;

/// The statistics that decide whether a circuit opens.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallStats {
    pub(super) counts: Counts,
    pub(super) consecutive_failures: u32,
}

/// Returns the reason to open the circuit, if `stats` reach a threshold.
pub(super) fn cause(
    config: &BreakerConfig,
    stats: CallStats,
    detector: &OutageDetector,
) -> Option<Cause> {
    let limit = config.consecutive_failures;
    if limit.is_some_and(|limit| stats.consecutive_failures >= limit) {
        return Some(Cause::ConsecutiveFailures);
    }
    let ended = stats.counts;
    if ended.calls < u64::from(*config.min_calls) {
        return None;
    }
    let reached = |ratio: Option<Ratio>, part, whole| {
        ratio.is_some_and(|ratio| ratio.is_reached(part, whole))
    };
    let time_limit = *config.probe_lease;
    let (calls, is_confirmed) = match config.chosen_rule() {
        Rule::Outage => (ended.calls, detector.is_outage(time_limit)),
        Rule::Ratio if *config.overdue_factor != 0 => (
            detector.calls_with_pending(ended, config.window, time_limit),
            true,
        ),
        Rule::Ratio | Rule::Textbook => (ended.calls, true),
    };
    if is_confirmed && reached(*config.failure_ratio, ended.failures, calls) {
        return Some(Cause::FailureRatio);
    }
    reached(config.slow_ratio, ended.slow, ended.calls).then_some(Cause::SlowRatio)
}
