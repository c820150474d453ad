//! Decides what the results of active checks mean for an endpoint.
//!
//! "Not ready" comes from the endpoint itself, and drains it. Any other failed check only suggests
//! that calls would fail, so the result of a real call overrides it. The module `recheck` decides
//! when to risk such a call.

use std::sync::Arc;

use crate::failure_history::FAILURE_TTL_FROM_CALL_END;
use crate::time::Instant;

use super::member::{Member, State};
use super::policy::Policy;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CheckResult {
    Ready,
    NotReady,
    Error(Arc<str>),
}

/// The health state of one endpoint, according to its active checks.
#[derive(Debug, Default)]
pub(super) struct CheckState {
    /// The reason, while the endpoint fails its checks.
    pub(super) failure: Option<Arc<str>>,
    /// True from an ejection until a check passes. The next probe waits for that check.
    pub(super) blocks_probe: bool,
    /// True if the checks exclude the endpoint from the balancing.
    pub(super) is_excluded: bool,
    /// True from "not ready" until the checks pass again. Errors do not reset it, because the
    /// checks of a server that has drained and stopped can only fail.
    is_draining: bool,
    confirmation: Confirmation,
    /// The number of consecutive results that contradict the current state. `None` before the first
    /// result.
    contrary_results: Option<u32>,
    /// The time of the first failed check since the last one that passed.
    failing_since: Option<Instant>,
}

/// A summary of the endpoints that the checks exclude, so that a call need not scan the list.
#[derive(Debug, Default)]
pub(super) struct Exclusions {
    pub(super) has_any: bool,
    pub(super) are_most: bool,
    pub(super) has_untested: bool,
}

/// Whether real calls have confirmed the failed checks of an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Confirmation {
    #[default]
    Untested,
    /// The endpoint has had calls since this instant despite its failed checks, because the
    /// balancer needs its capacity.
    Needed(Instant),
    /// Real calls to the endpoint fail too.
    Confirmed,
    /// A call has succeeded, so the checks are wrong.
    Refuted,
}

impl CheckState {
    /// Records the result of a check. The first result and `NotReady` count at once. Other results
    /// change the health state after `threshold` consecutive ones. `is_busy` is true if the
    /// endpoint has calls in flight.
    fn record(&mut self, check_result: CheckResult, threshold: u32, is_busy: bool, now: Instant) {
        let is_not_ready = check_result == CheckResult::NotReady;
        let is_certain = !self.has_result() || is_not_ready;
        let failure = match check_result {
            CheckResult::Ready => None,
            CheckResult::NotReady => Some("not ready".into()),
            CheckResult::Error(error) => Some(error),
        };
        self.blocks_probe &= failure.is_some();
        self.failing_since = failure.as_ref().and(self.failing_since.or(Some(now)));
        let contrary_results = self.contrary_results.unwrap_or(0).saturating_add(1);
        self.contrary_results = Some(contrary_results);
        if is_certain
            || contrary_results >= threshold
            || failure.is_some() == self.failure.is_some()
        {
            (self.failure, self.contrary_results) = (failure, Some(0));
        }
        let was_draining = self.is_draining;
        self.is_draining = self.failure.is_some() && (was_draining || is_not_ready);
        // A draining endpoint stays in use for a fixed time. An endpoint whose checks fail gets
        // calls only until one is in flight. That call tests the endpoint, and more could all hang.
        let is_no_longer_needed = |since| {
            if was_draining {
                now.saturating_duration_since(since) >= FAILURE_TTL_FROM_CALL_END
            } else {
                is_busy
            }
        };
        self.confirmation = match self.confirmation {
            _ if self.failure.is_none() || self.is_draining != was_draining => {
                Confirmation::Untested
            }
            Confirmation::Needed(since) if is_no_longer_needed(since) => Confirmation::Untested,
            confirmation => confirmation,
        };
    }

    /// Records the success of a call. Returns true if that refutes the checks.
    pub(super) fn record_success(&mut self, began: Instant) -> bool {
        let is_later = self.failing_since.is_some_and(|since| since < began);
        let refutes = is_later && self.may_be_tested() && !self.is_refuted();
        if refutes {
            self.confirmation = Confirmation::Refuted;
        }
        refutes
    }

    /// Lets an untested endpoint have calls, because the same check was wrong for another endpoint.
    pub(super) fn override_checks(&mut self, now: Instant) {
        if self.is_untested() {
            self.confirmation = Confirmation::Needed(now);
        }
    }

    /// Records that the endpoint was ejected because its calls failed.
    pub(super) fn record_ejection(&mut self) {
        self.blocks_probe = true;
        if self.is_suspect() {
            self.confirmation = Confirmation::Confirmed;
        }
    }

    /// Returns true if the checks fail, and no call has refuted them.
    pub(super) fn is_suspect(&self) -> bool {
        self.failure.is_some() && !self.is_refuted()
    }

    pub(super) fn is_refuted(&self) -> bool {
        self.confirmation == Confirmation::Refuted
    }

    /// Returns true if the checks fail, but the endpoint has not asked to be drained.
    pub(super) const fn may_be_tested(&self) -> bool {
        self.failure.is_some() && !self.is_draining
    }

    pub(super) fn is_untested(&self) -> bool {
        self.may_be_tested() && self.confirmation == Confirmation::Untested
    }

    pub(super) const fn passes(&self) -> bool {
        self.has_result() && self.failure.is_none()
    }

    const fn has_result(&self) -> bool {
        self.contrary_results.is_some()
    }

    const fn should_exclude(&self) -> bool {
        self.failure.is_some()
            && matches!(
                self.confirmation,
                Confirmation::Untested | Confirmation::Confirmed
            )
    }
}

impl Policy {
    /// Records the result of a check of the endpoint at this position.
    pub(super) fn record_check(
        &mut self,
        index: usize,
        check_result: CheckResult,
        threshold: u32,
        now: Instant,
    ) -> Option<()> {
        // Ignores the result of a check that ends after the check task has stopped.
        self.has_active_checks.then_some(())?;
        let moment = self.moment(now);
        let (member, tier) = self.member_and_tier(index)?;
        let health = |it: &CheckState| {
            let fails = it.has_result().then_some(it.failure.is_some());
            (fails, it.blocks_probe, it.is_draining, it.confirmation)
        };
        let before = health(&member.check_state);
        let had_passed = member.check_state.failure.is_none();
        let is_busy = member.in_flight > 0;
        member
            .check_state
            .record(check_result, threshold, is_busy, now);
        if let Some(began) = member.last_served {
            member.check_state.record_success(began);
        }
        if had_passed && member.is_ejected() && member.check_state.is_suspect() {
            member.check_state.confirmation = Confirmation::Confirmed;
        }
        if member.check_state.is_excluded && member.check_state.failure.is_none() {
            member.forget_results(State::Returned(now), moment);
            tier.consecutive_failures = 0;
        }
        if health(&member.check_state) != before {
            self.update(now);
        }
        Some(())
    }

    /// Records that the check task has started or stopped. Discards all check results.
    pub(super) fn set_active_checks(&mut self, has_active_checks: bool, now: Instant) {
        self.has_active_checks = has_active_checks;
        self.ignores_checks = false;
        for member in &mut self.members {
            member.check_state = CheckState::default();
        }
        self.update(now);
    }

    /// Gives calls to the endpoints that are not ready, because the others cannot serve them all.
    #[cold]
    pub(super) fn use_draining_endpoints(&mut self, now: Instant) {
        let mut has_changed = false;
        for member in &mut self.members {
            let is_due = member.probe_at() <= Some(now);
            if member.check_state.is_excluded && member.check_state.is_draining && is_due {
                member.check_state.confirmation = Confirmation::Needed(now);
                has_changed = true;
            }
        }
        if has_changed {
            self.update(now);
        }
    }

    /// Excludes the endpoints that fail their checks. If all fail, the check is probably wrong, and
    /// is ignored.
    pub(super) fn apply_checks(&mut self) {
        let is_weighted = |member: &&Member| member.weight > 0;
        let all = || {
            self.members
                .iter()
                .filter(is_weighted)
                .map(|it| &it.check_state)
        };
        // An endpoint without a result does not show whether the check itself is broken.
        if all().any(CheckState::passes) {
            self.ignores_checks = false;
        } else if all().all(CheckState::has_result) {
            self.ignores_checks = self.has_active_checks && all().next().is_some();
        }
        let are_most_excluded = all().filter(|it| it.should_exclude()).count() > all().count() / 2;
        self.exclusions = Exclusions {
            are_most: are_most_excluded,
            ..Exclusions::default()
        };
        for member in &mut self.members {
            let check_state = &mut member.check_state;
            check_state.is_excluded = check_state.should_exclude() && !self.ignores_checks;
            check_state.blocks_probe &= self.has_active_checks && check_state.failure.is_none();
            self.exclusions.has_any |= check_state.is_excluded;
            self.exclusions.has_untested |= check_state.is_excluded && check_state.is_untested();
        }
    }
}
