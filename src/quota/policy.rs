//! Decides whether a call passes, waits or is rejected.
//!
//! # Invariants
//! - I1: a call is charged to all limits or to none, and only when it passes.
//! - I2: a new call does not overtake the calls that wait, unless another named limit delays them.
//! - I3: a rejection carries the whole wait, however long it is.
//! - I4: a call that is larger than a limit passes when that limit is full, and its 429 delays no
//!   other call.
//! - I5: a report stops calls for at most `max_report_age`.
//! - I6: a wait leaves a call time to run before its deadline.

use std::time::Duration;

use crate::time::Instant;

use super::dimension_state::{Charge, ConfiguredWait, DimensionState, FinishedCall};
use super::ledger::Ledger;
use super::margin::Margin;
use super::named::{NamedLimits, NamedWait};
use super::pause::Pause;
use super::queues::{COMMON_QUEUE, Queues};
use super::rounding::ROUNDED_WAIT;
use super::routes::Route;
use super::{Allowance, Dimension, QuotaConfig, QuotaReport, QuotaSnapshot, Tokens};

/// The state of a quota.
#[derive(Debug)]
pub(super) struct Policy {
    config: QuotaConfig,
    /// In the order of [`Dimension::ALL`].
    states: [DimensionState; 4],
    named: NamedLimits,
    ledger: Ledger,
    pause: Pause,
    margin: Margin,
    pub(super) queues: Queues,
    /// The total of calls charged so far. It is also the number of the newest call.
    charged_calls: u64,
    /// The number of oversized calls that are waiting or in flight. A call is oversized if it costs
    /// more than a whole limit.
    oversized: u32,
}

/// A call that has not been charged yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Call {
    pub(super) estimate: Tokens,
    route: Route,
    /// The index of the queue in which the call waits.
    pub(super) queue: usize,
    is_oversized: bool,
}

/// The quota information in a response.
pub(super) struct ResponseInfo {
    pub(super) used: Option<Tokens>,
    pub(super) report: QuotaReport,
    /// The name of the reported limit on requests.
    pub(super) name: Option<u64>,
}

/// The decision about a call.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub(super) enum Decision {
    Pass(Charge),
    /// The call is in the queue, and waits for at most this time.
    Wait(Duration),
    /// The call could pass after this time.
    Reject(Duration),
}

impl Call {
    pub(super) fn new(estimate: Tokens, route: Route) -> Self {
        Self {
            estimate,
            route,
            ..Self::default()
        }
    }
}

impl Policy {
    pub(super) fn new(config: QuotaConfig, now: Instant) -> Self {
        let mut states = Dimension::ALL.map(DimensionState::new);
        for state in &mut states {
            state.configure(&config, now);
        }
        Self {
            config,
            states,
            named: NamedLimits::default(),
            ledger: Ledger::new(now),
            pause: Pause::default(),
            margin: Margin::new(now),
            queues: Queues::default(),
            charged_calls: 0,
            oversized: 0,
        }
    }

    pub(super) const fn config(&self) -> &QuotaConfig {
        &self.config
    }

    pub(super) fn reconfigure(&mut self, config: QuotaConfig, now: Instant) {
        self.advance(now);
        self.for_each_dimension(|state| state.configure(&config, now));
        self.config = config;
    }

    /// Decides about a new call that has `time_left` until its deadline.
    pub(super) fn admit(&mut self, call: &mut Call, time_left: Duration, now: Instant) -> Decision {
        let (named_wait, next) = self.next_wait(call, now);
        call.queue = queue_of(named_wait);
        call.is_oversized = self.is_oversized(call.estimate);
        let is_first = self.queues.waiting_in(call.queue) == 0 && self.queues.next().is_none();
        if next.is_zero() && is_first {
            return self.pass(call, named_wait, now);
        }
        let least = self.least_wait(call.estimate, named_wait, false, now);
        let allowed_wait = self
            .margin
            .allowed_wait(time_left)
            .min(*self.config.max_wait);
        if self.cannot_pass_in_time(call, least, allowed_wait, now)
            || self.queues.waiting() >= self.config.queue
        {
            return Decision::Reject(least.max(next));
        }
        self.join_queue(call, named_wait);
        Decision::Wait(allowed_wait)
    }

    /// Decides about the first call of a queue, which may still wait for `allowed_wait`. If its
    /// named limit has become known, the call moves to the end of that limit's queue.
    pub(super) fn admit_first(
        &mut self,
        call: &mut Call,
        allowed_wait: Duration,
        now: Instant,
    ) -> Decision {
        let (named_wait, next) = self.next_wait(call, now);
        let is_held = !named_wait.wait.is_zero() && self.config.enabled;
        if is_held && queue_of(named_wait) != call.queue {
            self.leave_queue(call);
            call.queue = queue_of(named_wait);
            self.join_queue(call, named_wait);
            return Decision::Wait(Duration::ZERO);
        }
        self.queues.set_held(call.queue, is_held);
        if next.is_zero() {
            if self.queues.next() != Some(call.queue) && !allowed_wait.is_zero() {
                return Decision::Wait(allowed_wait);
            }
            self.leave_queue(call);
            self.queues.end_turn(call.queue);
            return self.pass(call, named_wait, now);
        }
        let least = self.least_wait(call.estimate, named_wait, true, now);
        if self.cannot_pass_in_time(call, least, allowed_wait, now) {
            return Decision::Reject(least.max(next));
        }
        Decision::Wait(next.min(allowed_wait))
    }

    /// Returns the shortest wait of a small call that takes the route of `call`.
    pub(super) fn retry_hint(&mut self, call: &Call, now: Instant) -> Duration {
        let (named_wait, _) = self.next_wait(call, now);
        self.least_wait(Tokens::default(), named_wait, false, now)
    }

    /// Returns the configured limit that delays a call the most, if any does.
    pub(super) fn tightest_configured(&self, estimate: Tokens) -> Option<ConfiguredWait> {
        let limits = self
            .states
            .iter()
            .flat_map(|state| state.configured_waits(estimate));
        limits
            .filter(|limit| !limit.wait.is_zero())
            .max_by_key(|limit| limit.wait)
    }

    pub(super) fn leave_queue(&mut self, call: &Call) {
        self.queues.leave(call.queue);
        self.oversized = self.oversized.saturating_sub(call.is_oversized.into());
        self.for_each_dimension(|state| state.leave_queue(call.estimate));
    }

    /// Ends a call that was not sent.
    pub(super) fn refund(&mut self, charge: &Charge) {
        self.oversized = self.oversized.saturating_sub(charge.is_oversized.into());
        self.for_each_dimension(|state| state.refund(charge.estimate));
        self.named.refund(charge);
        self.ledger.refund(charge.estimate);
    }

    /// Ends a call that was sent and has no response. Its estimate stays charged.
    pub(super) fn abandon(&mut self, charge: &Charge, now: Instant) {
        // The call needed more time than it had. Recording twice that time lets a margin that is
        // too short grow.
        let elapsed = now.saturating_duration_since(charge.charged);
        self.margin.advance(self.queues.waiting() > 0, now);
        self.margin.record(elapsed.saturating_mul(2));
        self.end(charge);
    }

    /// Ends a call that has a response.
    pub(super) fn record_response(&mut self, charge: &Charge, info: &ResponseInfo, now: Instant) {
        let report = &info.report;
        let unused = report.exceeded.map(|_| Tokens::default());
        let used = info.used.or(unused).unwrap_or(charge.estimate);
        self.correct(charge.estimate, used, now);
        self.end(charge);
        let call = FinishedCall {
            charge,
            used,
            is_rejected: report.exceeded.is_some(),
            newest_call: self.charged_calls,
            ledger: &self.ledger,
            config: &self.config,
            now,
        };
        let named = info.name.zip(report.allowance(Dimension::Requests));
        let has_waiters = |index| self.queues.waiting_in(index) > 0;
        self.named.report(named, &call, has_waiters);
        for (state, dimension) in self.states.iter_mut().zip(Dimension::ALL) {
            let is_named = dimension == Dimension::Requests && named.is_some();
            state.report(
                report.allowance(dimension).filter(|_| !is_named),
                0.0,
                &call,
            );
        }
        match report.exceeded {
            Some(_) if self.is_oversized(charge.estimate) => {}
            Some(wait) if named.is_some_and(|(_, limit)| is_cause_of_wait(limit, wait)) => {}
            Some(wait) => {
                let wait = wait.min(self.config.effective_max_report_age());
                self.pause.record_rejected(charge, wait, now);
            }
            None => {
                self.pause.record_accepted(charge, now);
                let elapsed = now.saturating_duration_since(charge.charged);
                self.margin.record(elapsed);
            }
        }
    }

    /// Replaces the estimate of a call by the tokens that it has used.
    pub(super) fn correct(&mut self, estimate: Tokens, used: Tokens, now: Instant) {
        self.advance(now);
        self.for_each_dimension(|state| state.correct(estimate, used));
        self.ledger.correct(estimate, used);
    }

    pub(super) fn snapshot(&mut self, now: Instant) -> QuotaSnapshot {
        self.advance(now);
        let mut remaining = self.states.each_mut().map(DimensionState::remaining);
        let mut waits = Vec::new();
        let named = self
            .named
            .states(self.config.effective_max_report_age(), now);
        for (index, state) in named.enumerate() {
            remaining[0] = remaining[0].into_iter().chain(state.remaining()).min();
            let ahead = self.queues.waiting_in(index).into();
            waits.push(state.least_wait_behind(Tokens::default(), ahead));
        }
        let named = waits.into_iter().min().unwrap_or_default();
        let floor = named.max(self.pause.remaining(now));
        QuotaSnapshot {
            remaining,
            waiting: self.queues.waiting(),
            wait: self.longest_wait(floor, |state| state.least_wait(Tokens::default(), false)),
        }
    }

    /// Returns true if this state restricts calls no more than a new one, so it can be dropped.
    pub(super) fn is_evictable(&mut self, now: Instant) -> bool {
        self.advance(now);
        let named = self
            .named
            .states(self.config.effective_max_report_age(), now);
        let mut states = self.states.iter_mut().chain(named);
        self.pause.remaining(now).is_zero() && states.all(|state| state.is_evictable(now))
    }

    fn pass(&mut self, call: &Call, named_wait: NamedWait, now: Instant) -> Decision {
        let mut probes_reset = self.named.charge_call(named_wait, now);
        self.for_each_dimension(|state| probes_reset |= state.charge_call(call.estimate));
        self.charged_calls = self.charged_calls.saturating_add(1);
        self.oversized = self.oversized.saturating_add(call.is_oversized.into());
        Decision::Pass(Charge {
            estimate: call.estimate,
            route: call.route,
            limit: named_wait.limit,
            number: self.charged_calls,
            charged: now,
            checkpoint: self.ledger.charge_call(call.estimate),
            is_oversized: call.is_oversized,
            probes_pause: self.pause.pass(),
            probes_reset,
            probes_route: named_wait.is_probe,
        })
    }

    fn join_queue(&mut self, call: &Call, named_wait: NamedWait) {
        self.queues.join(call.queue, !named_wait.wait.is_zero());
        self.oversized = self.oversized.saturating_add(call.is_oversized.into());
        self.for_each_dimension(|state| state.join_queue(call.estimate));
    }

    fn end(&mut self, charge: &Charge) {
        self.oversized = self.oversized.saturating_sub(charge.is_oversized.into());
        self.for_each_dimension(|state| state.end(charge.estimate));
        self.named.end(charge);
    }

    fn advance(&mut self, now: Instant) {
        let max_age = self.config.effective_max_report_age();
        self.for_each_dimension(|state| state.advance(max_age, now));
        self.ledger.advance(now);
        self.margin.advance(self.queues.waiting() > 0, now);
        let last_waiting = self
            .charged_calls
            .saturating_add(self.queues.waiting().into());
        self.pause.advance(last_waiting, max_age, now);
    }

    fn is_oversized(&self, estimate: Tokens) -> bool {
        self.states.iter().any(|state| state.is_oversized(estimate))
    }

    /// Returns true if a call cannot pass in time. The service usually rejects an oversized call,
    /// which refunds its tokens. Until then, the expected waits of other calls are far too long, so
    /// only the pause counts.
    fn cannot_pass_in_time(
        &self,
        call: &Call,
        least: Duration,
        allowed_wait: Duration,
        now: Instant,
    ) -> bool {
        let expects_refund = self.oversized > 0 && !call.is_oversized;
        let least = if expects_refund {
            self.pause.remaining(now)
        } else {
            least
        };
        least > allowed_wait || allowed_wait.is_zero()
    }

    /// Returns the time until all limits allow a call, if nothing else changes.
    fn next_wait(&mut self, call: &Call, now: Instant) -> (NamedWait, Duration) {
        self.advance(now);
        let named_wait =
            self.named
                .named_wait(&call.route, self.config.effective_max_report_age(), now);
        let floor = named_wait.wait.max(self.pause.time_until_next_call(now));
        (
            named_wait,
            self.longest_wait(floor, |state| state.wait(call.estimate)),
        )
    }

    fn least_wait(
        &self,
        estimate: Tokens,
        named_wait: NamedWait,
        is_first: bool,
        now: Instant,
    ) -> Duration {
        let ahead = if is_first {
            0
        } else {
            self.queues.waiting_in(queue_of(named_wait))
        };
        let floor = self
            .pause
            .remaining(now)
            .max(self.named.least_wait(named_wait, ahead));
        self.longest_wait(floor, |state| state.least_wait(estimate, is_first))
    }

    /// Returns the longest of `floor` and the waits of all dimensions, or zero if the layer is
    /// off.
    fn longest_wait(
        &self,
        floor: Duration,
        wait: impl Fn(&DimensionState) -> Duration,
    ) -> Duration {
        if !self.config.enabled {
            return Duration::ZERO;
        }
        let waits = self.states.iter().map(wait);
        waits.fold(floor, Duration::max)
    }

    fn for_each_dimension(&mut self, change: impl FnMut(&mut DimensionState)) {
        self.states.iter_mut().for_each(change);
    }
}

fn queue_of(named_wait: NamedWait) -> usize {
    named_wait
        .limit
        .filter(|_| named_wait.is_certain)
        .unwrap_or(COMMON_QUEUE)
}

/// Returns true if a used-up limit is the reason for the wait of a 429, which may be rounded up.
fn is_cause_of_wait(limit: Allowance, wait: Duration) -> bool {
    limit.remaining == 0 && wait.saturating_sub(limit.reset) < ROUNDED_WAIT
}
