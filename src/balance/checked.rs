//! Decides what the results of active checks mean for an endpoint.
//!
//! "Not ready" comes from the endpoint itself, and drains it. Any other failed check only suggests
//! that calls would fail, so the result of a real call overrides it. The module `recheck` decides
//! when to risk such a call.

use std::sync::Arc;

use crate::time::Instant;
use crate::verdict::QUIET;

use super::member::{Member, State};
use super::policy::Policy;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Ready,
    NotReady,
    Error(Arc<str>),
}

/// The health state of one endpoint, according to its active checks.
#[derive(Debug, Default)]
pub(super) struct Checked {
    /// The reason, while the endpoint fails its checks.
    pub(super) failure: Option<Arc<str>>,
    /// True from an ejection until a check passes. The next probe waits for that check.
    pub(super) is_awaited: bool,
    /// True if the checks exclude the endpoint from the balancing.
    pub(super) is_out: bool,
    /// True from "not ready" until the checks pass again. Errors do not reset it, because the
    /// checks of a server that has drained and stopped can only fail.
    is_draining: bool,
    standing: Standing,
    /// The number of consecutive results that contradict the current state. `None` before the first
    /// result.
    contrary: Option<u32>,
    /// The time of the first failed check since the last one that passed.
    failing_since: Option<Instant>,
}

/// A summary of the endpoints that the checks exclude, so that a call need not scan the list.
#[derive(Debug, Default)]
pub(super) struct Out {
    pub(super) has_any: bool,
    pub(super) are_most: bool,
    pub(super) has_untested: bool,
}

/// Whether real calls have confirmed the failed checks of an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Untested,
    /// The endpoint has had calls since this instant despite its checks, because the balancer needs
    /// it.
    Needed(Instant),
    /// Its calls fail too.
    Confirmed,
    /// A call has succeeded, so the checks are wrong.
    Refuted,
}

impl Checked {
    /// The first result and `NotReady` count at once. Other results must agree `threshold` times.
    /// `is_busy` is true if the endpoint has calls in flight.
    fn record(&mut self, finding: Finding, threshold: u32, is_busy: bool, now: Instant) {
        let is_not_ready = finding == Finding::NotReady;
        let is_certain = !self.has_result() || is_not_ready;
        let failure = match finding {
            Finding::Ready => None,
            Finding::NotReady => Some("not ready".into()),
            Finding::Error(error) => Some(error),
        };
        self.is_awaited &= failure.is_some();
        self.failing_since = failure.as_ref().and(self.failing_since.or(Some(now)));
        let contrary = self.contrary.unwrap_or(0).saturating_add(1);
        self.contrary = Some(contrary);
        if is_certain || contrary >= threshold || failure.is_some() == self.failure.is_some() {
            (self.failure, self.contrary) = (failure, Some(0));
        }
        let was_draining = self.is_draining;
        self.is_draining = self.failure.is_some() && (was_draining || is_not_ready);
        // A draining endpoint stays in use for a fixed time. An endpoint with check errors stays
        // only until it has calls in flight: those are enough of a test, and may all hang.
        let is_relieved = |since| {
            if was_draining {
                now.saturating_duration_since(since) >= QUIET
            } else {
                is_busy
            }
        };
        self.standing = match self.standing {
            _ if self.failure.is_none() || self.is_draining != was_draining => Standing::Untested,
            Standing::Needed(since) if is_relieved(since) => Standing::Untested,
            standing => standing,
        };
    }

    /// Records the success of a call. Returns true if that refutes the checks.
    pub(super) fn record_success(&mut self, began: Instant) -> bool {
        let is_later = self.failing_since.is_some_and(|since| since < began);
        let refutes = is_later && self.may_be_tested() && !self.is_refuted();
        if refutes {
            self.standing = Standing::Refuted;
        }
        refutes
    }

    /// Lets an untested endpoint have calls, because the same check was wrong for another endpoint.
    pub(super) fn distrust(&mut self, now: Instant) {
        if self.is_untested() {
            self.standing = Standing::Needed(now);
        }
    }

    /// Records that the endpoint was ejected because its calls failed.
    pub(super) fn record_ejection(&mut self) {
        self.is_awaited = true;
        if self.suspects() {
            self.standing = Standing::Confirmed;
        }
    }

    /// Returns true if the checks fail, and no call has refuted them.
    pub(super) fn suspects(&self) -> bool {
        self.failure.is_some() && !self.is_refuted()
    }

    pub(super) fn is_refuted(&self) -> bool {
        self.standing == Standing::Refuted
    }

    /// Returns true if the checks fail, but the endpoint has not asked to be drained.
    pub(super) const fn may_be_tested(&self) -> bool {
        self.failure.is_some() && !self.is_draining
    }

    pub(super) fn is_untested(&self) -> bool {
        self.may_be_tested() && self.standing == Standing::Untested
    }

    pub(super) const fn passes(&self) -> bool {
        self.has_result() && self.failure.is_none()
    }

    const fn has_result(&self) -> bool {
        self.contrary.is_some()
    }

    const fn takes_out(&self) -> bool {
        self.failure.is_some() && matches!(self.standing, Standing::Untested | Standing::Confirmed)
    }
}

impl Policy {
    /// Records the result of a check of the endpoint at this position.
    pub(super) fn record_check(
        &mut self,
        index: usize,
        finding: Finding,
        threshold: u32,
        now: Instant,
    ) -> Option<()> {
        // A check may end after the task that has started it.
        self.is_checked.then_some(())?;
        let moment = self.moment(now);
        let (member, tier) = self.at(index)?;
        let verdict = |it: &Checked| {
            let fails = it.has_result().then_some(it.failure.is_some());
            (fails, it.is_awaited, it.is_draining, it.standing)
        };
        let before = verdict(&member.checked);
        let had_passed = member.checked.failure.is_none();
        let is_busy = member.in_flight > 0;
        member.checked.record(finding, threshold, is_busy, now);
        if let Some(began) = member.last_served {
            member.checked.record_success(began);
        }
        if had_passed && member.is_ejected() && member.checked.suspects() {
            member.checked.standing = Standing::Confirmed;
        }
        if member.checked.is_out && member.checked.failure.is_none() {
            member.forget(State::Returned(now), moment);
            tier.consecutive_failures = 0;
        }
        if verdict(&member.checked) != before {
            self.update(now);
        }
        Some(())
    }

    /// Records that the check task has started or stopped. Discards all check results.
    pub(super) fn set_checked(&mut self, is_checked: bool, now: Instant) {
        self.is_checked = is_checked;
        self.ignores_checks = false;
        for member in &mut self.members {
            member.checked = Checked::default();
        }
        self.update(now);
    }

    /// Gives calls to the endpoints that are not ready, because the others cannot serve them all.
    #[cold]
    pub(super) fn call_back_draining(&mut self, now: Instant) {
        let mut has_changed = false;
        for member in &mut self.members {
            let is_due = member.probe_at() <= Some(now);
            if member.checked.is_out && member.checked.is_draining && is_due {
                member.checked.standing = Standing::Needed(now);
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
                .map(|it| &it.checked)
        };
        // An endpoint without a result does not show whether the check itself is broken.
        if all().any(Checked::passes) {
            self.ignores_checks = false;
        } else if all().all(Checked::has_result) {
            self.ignores_checks = self.is_checked && all().next().is_some();
        }
        let are_most_out = all().filter(|it| it.takes_out()).count() > all().count() / 2;
        self.out = Out {
            are_most: are_most_out,
            ..Out::default()
        };
        for member in &mut self.members {
            let checked = &mut member.checked;
            checked.is_out = checked.takes_out() && !self.ignores_checks;
            checked.is_awaited &= self.is_checked && checked.failure.is_none();
            self.out.has_any |= checked.is_out;
            self.out.has_untested |= checked.is_out && checked.is_untested();
        }
    }
}
