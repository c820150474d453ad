//! Defaults of a breaker that follow its other settings, in a stack.

use super::BreakerConfig;
use super::half_open::PROBES_MAX;
use super::window::Window;

impl BreakerConfig {
    /// Adjusts the settings that are not set and that would contradict one that is.
    pub(crate) fn follow_set(&mut self) {
        let window = match self.window {
            Window::Count { calls } => calls.max(1),
            Window::Time { .. } => u32::MAX,
        };
        self.min_calls.follow(|calls| calls.min(window));
        let open_max = self.open_max.filter(|max| !max.is_zero());
        self.open_base
            .follow(|base| base.min(open_max.unwrap_or(base)));
        let successes = self.probe_successes.min(PROBES_MAX);
        self.probes.follow(|probes| probes.max(successes));
    }
}
