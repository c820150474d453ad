//! The limits on requests that a service reports by name, each for some of its routes.

use std::time::Duration;

use crate::time::Instant;

use super::balance::PROBE_INTERVAL;
use super::dimension_state::{Charge, DimensionState, FinishedCall};
use super::routes::{Route, Routes};
use super::{Allowance, Dimension, Tokens};

/// The maximum number of named limits. Beyond it, a new name replaces a limit that no call uses.
pub(super) const MAX_NAMES: usize = 16;

/// The tokens of any call: a limit on requests ignores them.
const NO_TOKENS: Tokens = Tokens::new(0, 0);

/// The named limits of a quota.
#[derive(Debug, Default)]
pub(super) struct NamedLimits {
    limits: Vec<Limit>,
    routes: Routes,
    /// The calls in flight that were charged to no named limit. They may count against any of them.
    unassigned: f64,
    /// The time of the last call that passed a used-up limit because its route was uncertain.
    last_probe: Option<Instant>,
}

#[derive(Debug)]
struct Limit {
    name: u64,
    state: DimensionState,
    reported: Instant,
}

/// The effect of the named limits on one call.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NamedWait {
    /// The index of the limit that the call is charged to.
    pub(super) limit: Option<usize>,
    /// True if the call's route is known to belong to that limit.
    pub(super) is_certain: bool,
    /// The time until the call can pass.
    pub(super) wait: Duration,
    /// True if the call would pass a used-up limit, to find out whether that limit is its own.
    pub(super) is_probe: bool,
}

impl NamedLimits {
    pub(super) fn named_wait(
        &mut self,
        route: &Route,
        max_age: Duration,
        now: Instant,
    ) -> NamedWait {
        let Some((name, is_certain)) = self.routes.find(route) else {
            return NamedWait::default();
        };
        let mut limits = self.limits.iter_mut().enumerate();
        let Some((index, limit)) = limits.find(|(_, limit)| limit.name == name) else {
            return NamedWait::default();
        };
        limit.state.advance(max_age, now);
        let wait = limit.state.wait(NO_TOKENS);
        if is_certain || wait.is_zero() {
            return NamedWait {
                limit: Some(index),
                is_certain,
                wait,
                is_probe: false,
            };
        }
        let since_probe = |probe| now.saturating_duration_since(probe);
        let since_probe = self.last_probe.map_or(Duration::MAX, since_probe);
        NamedWait {
            wait: wait.min(PROBE_INTERVAL.saturating_sub(since_probe)),
            is_probe: true,
            ..NamedWait::default()
        }
    }

    /// Returns the shortest wait that a call can expect behind `ahead` calls of its limit.
    pub(super) fn least_wait(&self, named_wait: NamedWait, ahead: u32) -> Duration {
        let limit = named_wait.limit.filter(|_| named_wait.is_certain);
        let limit = limit.and_then(|index| self.limits.get(index));
        limit.map_or(Duration::ZERO, |limit| {
            limit.state.least_wait_behind(NO_TOKENS, ahead.into())
        })
    }

    /// Charges a call. Returns true if the call probes a used-up limit after its reset.
    pub(super) fn charge_call(&mut self, named_wait: NamedWait, now: Instant) -> bool {
        if named_wait.is_probe {
            self.last_probe = Some(now);
        }
        if let Some(state) = self.state(named_wait.limit) {
            return state.charge_call(NO_TOKENS);
        }
        self.unassigned += 1.0;
        false
    }

    /// Ends a call that was not sent.
    pub(super) fn refund(&mut self, charge: &Charge) {
        match self.state(charge.limit) {
            Some(state) => state.refund(NO_TOKENS),
            None => self.unassigned -= 1.0,
        }
    }

    /// Ends a call that was sent.
    pub(super) fn end(&mut self, charge: &Charge) {
        match self.state(charge.limit) {
            Some(state) => state.end(NO_TOKENS),
            None => self.unassigned -= 1.0,
        }
    }

    /// Applies the report of a call that has ended. `has_waiters` returns whether calls wait for
    /// the limit with that index.
    pub(super) fn report(
        &mut self,
        report: Option<(u64, Allowance)>,
        call: &FinishedCall<'_>,
        has_waiters: impl Fn(usize) -> bool,
    ) {
        if call.charge.probes_route && !call.is_rejected {
            self.last_probe = None;
        }
        let index = match report {
            Some((name, _)) => {
                self.routes.learn(&call.charge.route, name);
                self.find_or_insert(name, has_waiters, call.now)
            }
            None => call.charge.limit,
        };
        if let Some(limit) = index.and_then(|index| self.limits.get_mut(index)) {
            limit.reported = call.now;
            limit
                .state
                .advance(call.config.effective_max_report_age(), call.now);
            let allowance = report.map(|(_, allowance)| allowance);
            limit.state.report(allowance, self.unassigned, call);
        }
    }

    /// Returns the states of all named limits, in the order of their indices.
    pub(super) fn states(
        &mut self,
        max_age: Duration,
        now: Instant,
    ) -> impl Iterator<Item = &mut DimensionState> {
        self.limits.iter_mut().map(move |limit| {
            limit.state.advance(max_age, now);
            &mut limit.state
        })
    }

    /// Returns the index of a limit, and adds the limit if it is new. Returns `None` if all slots
    /// are in use.
    fn find_or_insert(
        &mut self,
        name: u64,
        has_waiters: impl Fn(usize) -> bool,
        now: Instant,
    ) -> Option<usize> {
        if let Some(index) = self.limits.iter().position(|limit| limit.name == name) {
            return Some(index);
        }
        let new = Limit {
            name,
            state: DimensionState::new(Dimension::Requests),
            reported: now,
        };
        let count = self.limits.len();
        if count < MAX_NAMES {
            self.limits.push(new);
            return Some(count);
        }
        let (index, old) = (self.limits.iter_mut().enumerate())
            .filter(|(index, old)| old.state.is_idle() && !has_waiters(*index))
            .min_by_key(|(_, old)| (old.state.is_used_up(now), old.reported))?;
        *old = new;
        Some(index)
    }

    fn state(&mut self, index: Option<usize>) -> Option<&mut DimensionState> {
        Some(&mut self.limits.get_mut(index?)?.state)
    }
}
