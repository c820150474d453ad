//! Decides what the results of active checks mean for an endpoint.

use std::sync::Arc;

use crate::time::Instant;

use super::member::State;
use super::policy::Policy;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Ready,
    NotReady,
    Error(Arc<str>),
}

/// The verdict of the checks on one endpoint.
#[derive(Debug, Default)]
pub(super) struct Checked {
    /// The reason, while the endpoint fails its checks.
    pub(super) failure: Option<Arc<str>>,
    /// True from an ejection until a check passes.
    pub(super) is_awaited: bool,
    /// True if it fails its checks while another endpoint passes them. It then gets no calls.
    pub(super) is_out: bool,
    has_result: bool,
    /// The consecutive results that contradict the verdict.
    contrary: u32,
}

impl Checked {
    /// The first result and `NotReady` count at once. Other results must agree `threshold` times.
    fn record(&mut self, finding: Finding, threshold: u32) {
        let is_certain = !self.has_result || finding == Finding::NotReady;
        let failure = match finding {
            Finding::Ready => None,
            Finding::NotReady => Some("not ready".into()),
            Finding::Error(error) => Some(error),
        };
        self.has_result = true;
        self.is_awaited &= failure.is_some();
        self.contrary = self.contrary.saturating_add(1);
        if is_certain || self.contrary >= threshold || failure.is_some() == self.failure.is_some() {
            (self.failure, self.contrary) = (failure, 0);
        }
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
        let verdict = |it: &Checked| (it.failure.is_some(), it.is_awaited);
        let before = verdict(&member.checked);
        member.checked.record(finding, threshold);
        if member.checked.is_out && member.checked.failure.is_none() {
            member.forget(State::Returned(now), moment);
            tier.consecutive_failures = 0;
        }
        if verdict(&member.checked) != before {
            self.update(now);
        }
        Some(())
    }

    /// Starts or ends the checks. Their verdicts end with them.
    pub(super) fn set_checked(&mut self, is_checked: bool, now: Instant) {
        self.is_checked = is_checked;
        for member in &mut self.members {
            member.checked = Checked::default();
        }
        self.update(now);
    }

    /// Takes out the endpoints that fail their checks. If all do, the check is probably wrong.
    pub(super) fn apply_checks(&mut self) {
        let mut weighted = self.members.iter().filter(|member| member.weight > 0);
        self.ignores_checks = weighted.all(|member| member.checked.failure.is_some());
        for member in &mut self.members {
            let fails = member.checked.failure.is_some();
            member.checked.is_out = fails && !self.ignores_checks;
            member.checked.is_awaited &= self.is_checked && !fails;
        }
    }
}
