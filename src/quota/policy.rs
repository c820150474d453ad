//! Decides whether a call passes, waits or is rejected.
//!
//! # Invariants
//! - I1: a call pays all limits or none, and only when it passes.
//! - I2: a new call does not overtake the calls that wait.
//! - I3: a rejection carries the whole wait, however long it is.
//! - I4: a call that is larger than a limit passes when that limit is full.
//! - I5: a report stops calls for at most `max_report_age`.
//! - I6: a wait leaves a call time to run before its deadline.

use std::time::Duration;

use crate::time::Instant;

use super::margin::Margin;
use super::meter::{Charge, Meter};
use super::pause::Pause;
use super::{Dimension, QuotaConfig, QuotaReport, QuotaSnapshot, Tokens};

/// The state of a quota.
#[derive(Debug)]
pub(super) struct Policy {
    config: QuotaConfig,
    /// In the order of [`Dimension::ALL`].
    meters: [Meter; 4],
    pause: Pause,
    margin: Margin,
    waiting: u32,
    calls: u64,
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

impl Policy {
    pub(super) fn new(config: QuotaConfig, now: Instant) -> Self {
        let mut meters = Dimension::ALL.map(Meter::new);
        for meter in &mut meters {
            meter.configure(&config, now);
        }
        Self {
            config,
            meters,
            pause: Pause::default(),
            margin: Margin::default(),
            waiting: 0,
            calls: 0,
        }
    }

    pub(super) const fn config(&self) -> &QuotaConfig {
        &self.config
    }

    pub(super) fn reconfigure(&mut self, config: QuotaConfig, now: Instant) {
        self.advance(now);
        self.each(|meter| meter.configure(&config, now));
        self.config = config;
    }

    pub(super) const fn has_waiters(&self) -> bool {
        self.waiting > 0
    }

    /// Decides about a new call that has `time_left` until its deadline.
    pub(super) fn admit(
        &mut self,
        estimate: Tokens,
        time_left: Duration,
        now: Instant,
    ) -> Decision {
        self.advance(now);
        let next = self.longest(self.pause.next_call(now), |meter| meter.wait(estimate));
        if next.is_zero() && !self.has_waiters() {
            return self.pass(estimate, now);
        }
        let least = self.least_wait(estimate, false, now);
        let patience = self.margin.patience(time_left).min(self.config.max_wait);
        if least > patience || patience.is_zero() || self.waiting >= self.config.queue {
            return Decision::Reject(least.max(next));
        }
        self.waiting = self.waiting.saturating_add(1);
        self.each(|meter| meter.join_queue(estimate));
        Decision::Wait(patience)
    }

    /// Decides about the first call of the queue, which may wait for `patience` longer.
    pub(super) fn admit_first(
        &mut self,
        estimate: Tokens,
        patience: Duration,
        now: Instant,
    ) -> Decision {
        self.advance(now);
        let next = self.longest(self.pause.next_call(now), |meter| meter.wait(estimate));
        if next.is_zero() {
            self.leave_queue(estimate);
            return self.pass(estimate, now);
        }
        let least = self.least_wait(estimate, true, now);
        if least > patience || patience.is_zero() {
            return Decision::Reject(least.max(next));
        }
        Decision::Wait(next.min(patience))
    }

    pub(super) fn leave_queue(&mut self, estimate: Tokens) {
        self.waiting = self.waiting.saturating_sub(1);
        self.each(|meter| meter.leave_queue(estimate));
    }

    /// Ends a call that was not sent.
    pub(super) fn refund(&mut self, charge: Charge) {
        self.each(|meter| meter.refund(charge.estimate));
    }

    /// Ends a call that was sent and has no response. Its estimate stays paid.
    pub(super) fn abandon(&mut self, charge: Charge, now: Instant) {
        // The call needed more time than it had. Doubling lets a short margin grow.
        let elapsed = now.saturating_duration_since(charge.paid);
        self.margin.record(elapsed.saturating_mul(2));
        self.each(|meter| meter.end(charge.estimate));
    }

    /// Ends a call with the report in its response.
    pub(super) fn settle(
        &mut self,
        charge: Charge,
        used: Option<Tokens>,
        report: &QuotaReport,
        now: Instant,
    ) {
        let unused = report.exceeded.map(|_| Tokens::default());
        let used = used.or(unused).unwrap_or(charge.estimate);
        self.correct(charge.estimate, used, now);
        for meter in &mut self.meters {
            meter.end(charge.estimate);
            meter.report(report, charge, self.calls, self.config.clients, now);
        }
        if let Some(wait) = report.exceeded {
            self.pause.reject(charge, wait, now);
        } else {
            self.pause.accept(charge, now);
            let elapsed = now.saturating_duration_since(charge.paid);
            self.margin.record(elapsed);
        }
    }

    /// Replaces the estimate of a call by the tokens that it has used.
    pub(super) fn correct(&mut self, estimate: Tokens, used: Tokens, now: Instant) {
        self.advance(now);
        self.each(|meter| meter.correct(estimate, used));
    }

    pub(super) fn snapshot(&mut self, now: Instant) -> QuotaSnapshot {
        self.advance(now);
        QuotaSnapshot {
            remaining: self.meters.each_mut().map(Meter::remaining),
            waiting: self.waiting,
            wait: self.least_wait(Tokens::default(), false, now),
        }
    }

    /// Returns true if a new quota would allow no more than this one.
    pub(super) fn is_at_rest(&mut self, now: Instant) -> bool {
        self.advance(now);
        self.pause.remaining(now).is_zero() && self.meters.iter().all(|meter| meter.is_at_rest(now))
    }

    fn pass(&mut self, estimate: Tokens, now: Instant) -> Decision {
        let mut probes_reset = false;
        self.each(|meter| probes_reset |= meter.pay(estimate));
        self.calls = self.calls.saturating_add(1);
        Decision::Pass(Charge {
            estimate,
            number: self.calls,
            paid: now,
            probes_pause: self.pause.pass(),
            probes_reset,
        })
    }

    fn advance(&mut self, now: Instant) {
        let max_age = self.config.max_report_age;
        self.each(|meter| meter.advance(max_age, now));
        let last_waiting = self.calls.saturating_add(self.waiting.into());
        self.pause.advance(last_waiting, max_age, now);
    }

    fn least_wait(&self, estimate: Tokens, is_first: bool, now: Instant) -> Duration {
        let pause = self.pause.remaining(now);
        self.longest(pause, |meter| meter.least_wait(estimate, is_first))
    }

    /// Returns the longest of the pause and the waits of all dimensions, or zero if the layer is
    /// off.
    fn longest(&self, pause: Duration, wait: impl Fn(&Meter) -> Duration) -> Duration {
        if !self.config.enabled {
            return Duration::ZERO;
        }
        let waits = self.meters.iter().map(wait);
        waits.fold(pause, Duration::max)
    }

    fn each(&mut self, change: impl FnMut(&mut Meter)) {
        self.meters.iter_mut().for_each(change);
    }
}
