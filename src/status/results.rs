//! Decides from its last results whether a check passes.
//!
//! 1. The first result sets the health state at once, and so does the first pass.
//! 2. Later, the state changes only if two of the last three results agree.
//! 3. A check fails if it has had no result for three runs, and for at least [`STALE_AFTER`].

use std::time::Duration;

use serde::Serialize;

use crate::time::Instant;

use super::text::Text;

/// The shortest time without a result after which a check fails. A briefly busy runtime must not
/// fail it.
const STALE_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Passes,
    /// There is no result yet.
    Unknown,
    Fails,
}

/// The last results of one check.
#[derive(Debug, Default)]
pub(super) struct Results {
    stale_after: Duration,
    has_passed: bool,
    passes: Option<bool>,
    /// The last two results. Cleared when the health state changes.
    recent: [Option<bool>; 2],
    checked: Option<Instant>,
    turned: Option<Instant>,
    error: Option<Text>,
}

impl Results {
    /// `run` is the longest time from one result to the next.
    pub(super) fn new(run: Duration) -> Self {
        Self {
            stale_after: run.saturating_mul(3).max(STALE_AFTER),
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
            Some(verdict) => verdict != passed && self.recent.contains(&Some(passed)),
        };
        self.has_passed |= passed;
        if changes {
            let is_turn = self.passes.is_some() || !passed;
            self.turned = is_turn.then_some(now);
            self.passes = Some(passed);
            self.recent = [None; 2];
        } else {
            let [last, _] = self.recent;
            self.recent = [Some(passed), last];
        }
        changes
    }

    pub(super) fn verdict(&self, now: Instant) -> Verdict {
        match (self.passes, self.checked) {
            (Some(_), Some(at)) if now.saturating_duration_since(at) > self.stale_after => {
                Verdict::Fails
            }
            (Some(true), _) => Verdict::Passes,
            (Some(false), _) => Verdict::Fails,
            (None, _) => Verdict::Unknown,
        }
    }

    /// Returns when the last result came.
    pub(super) const fn checked(&self) -> Option<Instant> {
        self.checked
    }

    /// Returns when the health state last changed, or `None` if the check has always passed.
    pub(super) const fn turned(&self) -> Option<Instant> {
        self.turned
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
    fn verdicts(course: &str) -> String {
        let (mut results, now) = (Results::new(Duration::ZERO), time::now());
        let step = |result| {
            let error = || Text::new("down");
            results.add((result == '+').then_some(()).ok_or_else(error), now);
            match results.verdict(now) {
                Verdict::Passes => '+',
                Verdict::Unknown => '?',
                Verdict::Fails => '-',
            }
        };
        course.chars().map(step).collect()
    }

    #[test]
    fn verdict_changes_after_two_equal_results_of_three() {
        for (course, expected) in [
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
            assert_eq!(verdicts(course), expected, "{course}");
        }
    }

    #[test]
    fn verdict_without_recent_result_is_a_failure() {
        let (mut results, now) = (Results::new(Duration::ZERO), time::now());
        assert_eq!(results.verdict(now), Verdict::Unknown);
        assert!(results.add(Ok(()), now));
        assert_eq!(results.verdict(now + STALE_AFTER), Verdict::Passes);
        let later = now + STALE_AFTER + Duration::from_nanos(1);
        assert_eq!(results.verdict(later), Verdict::Fails);
    }
}
