//! The model's window, and the thresholds at which it opens.

use crate::Ratio;
use crate::breaker::{Rule, State, Window};

use super::{Model, RecordedCall};

impl Model {
    /// Returns the number of calls, failures and slow calls in the window.
    pub(super) fn counts(&self) -> (u64, u64, u64) {
        let recent: Vec<_> = match self.config.window {
            Window::Count { calls } => {
                let calls = calls as usize;
                self.recorded.iter().rev().take(calls).collect()
            }
            Window::Time { length, buckets } => {
                let nanos = length.as_nanos().min(u128::from(u64::MAX));
                let width = nanos.div_ceil(u128::from(buckets));
                let fresh = |recorded: &&RecordedCall| {
                    recorded.at / width + u128::from(buckets) > self.now / width
                };
                self.recorded.iter().filter(fresh).collect()
            }
        };
        let count = |of: fn(&RecordedCall) -> bool| {
            recent.iter().filter(|recorded| of(recorded)).count() as u64
        };
        (
            count(|_| true),
            count(|recorded| recorded.failed),
            count(|recorded| recorded.slow),
        )
    }

    /// Returns `Some` if the circuit opens. The value is true if the rules for closing early apply.
    pub(super) fn exceeded_limit(&self) -> Option<bool> {
        let config = &self.config;
        if config
            .consecutive_failures
            .is_some_and(|limit| self.consecutive_failures >= limit)
        {
            return Some(false);
        }
        let (calls, failures, slow) = self.counts();
        let over = |part: u64, ratio: Option<Ratio>| {
            ratio.is_some_and(|ratio| {
                calls >= u64::from(*config.min_calls)
                    && u128::from(part) * 1_000_000
                        >= u128::from(calls) * u128::from(ratio.millionths())
            })
        };
        let is_outage = || {
            self.history
                .is_outage(self.in_flight)
                .unwrap_or(self.circuit_state == State::Open)
        };
        if over(failures, *config.failure_ratio) && (!self.needs_outage() || is_outage()) {
            return Some(self.closes_early());
        }
        over(slow, config.slow_ratio).then_some(false)
    }

    fn needs_outage(&self) -> bool {
        let by_ratio = *self.config.failure_ratio >= Some(Ratio::hundredths(90));
        self.config
            .rule
            .map_or(by_ratio, |rule| rule == Rule::Outage)
    }

    pub(super) fn closes_early(&self) -> bool {
        self.needs_outage() && *self.config.probe_successes == 1 && self.config.slow_ratio.is_none()
    }
}
