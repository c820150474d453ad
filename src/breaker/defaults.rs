//! Defaults of a breaker that are derived from its other settings.

use crate::value::Ratio;

use super::config::{BreakerConfig, Cancelled, MIN_CALLS, OnPushback, Rule};
use super::half_open::PROBES_MAX;
use super::window::Window;

/// The default `failure_ratio` of the textbook breaker, as in resilience4j.
const TEXTBOOK_RATIO: Ratio = Ratio::hundredths(50);

impl BreakerConfig {
    /// Applies the defaults of the chosen rule to the settings that the user has not set.
    pub(super) const fn derive_rule_defaults(&mut self) {
        let is_textbook = self.is_textbook();
        let ratio = match self.consecutive_failures {
            Some(_) => None,
            None => Some(TEXTBOOK_RATIO),
        };
        self.failure_ratio.derive_if(is_textbook, ratio);
        self.jitter.derive_if(is_textbook, Ratio::ZERO);
        self.pushback.derive_if(is_textbook, OnPushback::Ignore);
        self.overdue_factor.derive_if(is_textbook, 0);
        let probes = self.probes.get();
        self.probe_successes.derive_if(is_textbook, probes);
        if is_textbook {
            let calls = match self.window {
                Window::Count { calls } => calls,
                Window::Time { .. } => u32::MAX,
            };
            let is_small = 0 < calls && calls < MIN_CALLS;
            self.min_calls.derive_if(is_small, calls);
        }
    }

    pub(super) const fn is_textbook(&self) -> bool {
        matches!(self.rule, Some(Rule::Textbook))
    }

    /// Returns true if an outer timeout layer counts like the stack's own deadline. The textbook
    /// breaker has no overdue calls, so that layer would otherwise hide every hang.
    pub(super) fn counts_outer_timeouts(&self) -> bool {
        self.is_textbook() && self.cancelled == Cancelled::Ignore
    }

    /// Returns true if old failures expire.
    pub(super) fn forgets_failures(&self) -> bool {
        self.forget_failures
            .unwrap_or_else(|| self.opens_and_closes_by_default())
    }

    /// Returns true if no setting changes how the circuit opens or closes. It compares values,
    /// because a file that repeats the defaults must behave as the defaults do.
    fn opens_and_closes_by_default(&self) -> bool {
        let default = Self {
            rule: self.rule.filter(|rule| *rule == Rule::Outage),
            // These settings define a failure. A stack also derives `probe_lease` from its timeout.
            cancelled: self.cancelled,
            overdue_factor: self.overdue_factor,
            probe_lease: self.probe_lease,
            // These have no effect without `slow_ratio` and `ramp`.
            slow_duration: self.slow_duration,
            ramp_floor: self.ramp_floor,
            // These do not count as customising the breaker.
            jitter: self.jitter,
            enabled: self.enabled,
            trial: self.trial,
            ..Self::default()
        };
        *self == default
    }

    /// Changes defaults that would conflict with a value the user has set. Only stacks call this.
    pub(crate) fn derive_defaults(&mut self) {
        let window = match self.window {
            Window::Count { calls } => calls.max(1),
            Window::Time { .. } => u32::MAX,
        };
        self.min_calls.derive(|calls| calls.min(window));
        let open_max = self.open_max.filter(|max| !max.is_zero());
        self.open_base
            .derive(|base| base.min(open_max.unwrap_or(base)));
        let successes = self.probe_successes.get().min(PROBES_MAX);
        self.probes.derive(|probes| probes.max(successes));
    }
}
