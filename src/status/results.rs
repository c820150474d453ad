//! Decides from its last results whether a check passes.
//!
//! 1. The first result sets the health state at once, and so does the first pass.
//! 2. Later, a result changes the state only if two of the last three results contradict it.
//! 3. A check fails if it has had no result for three runs, and for at least [`MIN_RESULT_TTL`].

use std::time::Duration;

use serde::Serialize;

use crate::time::Instant;

use super::text::Text;

/// The shortest time without a result after which a check fails. A briefly busy runtime must not
/// fail it.
const MIN_RESULT_TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum HealthState {
    Passes,
    /// There is no result yet.
    Unknown,
    Fails,
}

/// The last results of one check.
#[derive(Debug, Default)]
pub(super) struct RecentResults {
    result_ttl: Duration,
    has_passed: bool,
    passes: Option<bool>,
    /// The last two results. Cleared when the health state changes.
    recent: [Option<bool>; 2],
    checked: Option<Instant>,
    changed: Option<Instant>,
    error: Option<Text>,
}

impl RecentResults {
    /// Creates the state of a check without results. `run` is the longest time from one result to
    /// the next.
    pub(super) fn new(run: Duration) -> Self {
        Self {
            result_ttl: run.saturating_mul(3).max(MIN_RESULT_TTL),
            ..Self::default()
        }
    }

    pub(super) const fn has_passed(&self) -> bool {
        self.has_passed
    }

    /// Adds a result. Returns true if the health state has changed.
    pub(super) fn add(&mut self, result: Result<(), Text>, now: Instant) -> bool {
        let passed = result.is_ok();
        self.checked = Some(now);
        self.error = result.err().or(self.error.take());
        let changes = match self.passes {
            None => true,
            Some(_) if !self.has_passed => passed,
            Some(health_state) => health_state != passed && self.recent.contains(&Some(passed)),
        };
        self.has_passed |= passed;
        if changes {
            let is_transition = self.passes.is_some() || !passed;
            self.changed = is_transition.then_some(now);
            self.passes = Some(passed);
            self.recent = [None; 2];
        } else {
            let [last, _] = self.recent;
            self.recent = [Some(passed), last];
        }
        changes
    }

    pub(super) fn health_state(&self, now: Instant) -> HealthState {
        match (self.passes, self.checked) {
            (Some(_), Some(at)) if now.saturating_duration_since(at) > self.result_ttl => {
                HealthState::Fails
            }
            (Some(true), _) => HealthState::Passes,
            (Some(false), _) => HealthState::Fails,
            (None, _) => HealthState::Unknown,
        }
    }

    /// Returns when the last result came.
    pub(super) const fn checked_at(&self) -> Option<Instant> {
        self.checked
    }

    /// Returns when the health state last changed, or `None` if the check has always passed.
    pub(super) const fn changed_at(&self) -> Option<Instant> {
        self.changed
    }

    /// Returns the text of the last failure.
    pub(super) const fn error(&self) -> Option<&Text> {
        self.error.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time;

    /// Adds each result, `+` for a pass and `-` for a failure, and returns the health state after
    /// each.
    fn health_states(sequence: &str) -> String {
        let (mut results, now) = (RecentResults::new(Duration::ZERO), time::now());
        let step = |result| {
            let error = || Text::new("down");
            results.add((result == '+').then_some(()).ok_or_else(error), now);
            match results.health_state(now) {
                HealthState::Passes => '+',
                HealthState::Unknown => '?',
                HealthState::Fails => '-',
            }
        };
        sequence.chars().map(step).collect()
    }

    #[test]
    fn state_changes_when_two_of_three_results_agree() {
        for (sequence, expected) in [
            ("+", "+"),
            ("-", "-"),
            ("+-+", "+++"),
            ("+--", "++-"),
            ("+-+-", "+++-"),
            ("+-++-++", "+++++++"),
            ("--+", "--+"),
            ("-+-+", "-+++"),
            ("+--+-+", "++---+"),
            ("+--++--", "++--++-"),
        ] {
            assert_eq!(health_states(sequence), expected, "{sequence}");
        }
    }

    #[test]
    fn check_without_a_recent_result_fails() {
        let (mut results, now) = (RecentResults::new(Duration::ZERO), time::now());
        assert_eq!(results.health_state(now), HealthState::Unknown);
        assert!(results.add(Ok(()), now));
        assert_eq!(
            results.health_state(now + MIN_RESULT_TTL),
            HealthState::Passes
        );
        let later = now + MIN_RESULT_TTL + Duration::from_nanos(1);
        assert_eq!(results.health_state(later), HealthState::Fails);
    }
}
