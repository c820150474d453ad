//! The changes from one state to the next.

use std::time::Duration;

use crate::breaker::half_open::HalfOpen;
use crate::breaker::late_probes::LateProbes;
use crate::breaker::open_duration::{BadResult, backoff_duration, open_duration, trip_duration};
use crate::breaker::opening::CallStats;
use crate::breaker::outage;
use crate::breaker::ramp::Ramp;
use crate::breaker::state::{Cause, Opened, State, Transition};
use crate::time::{self, Instant};

use super::{CircuitState, Policy};

impl Policy {
    pub(super) fn begin_probation(&mut self) -> Transition {
        let config = &self.config;
        let hang_after = backoff_duration(config, self.failed_probations);
        let half_open = HalfOpen::new(*config.probes, config.probe_successes, hang_after);
        self.enter(CircuitState::HalfOpen(half_open), None)
    }

    pub(super) fn close(&mut self, now: Instant) -> Transition {
        self.failed_probations = 0;
        self.evidence.end_run(1);
        let floor = self.config.ramp_floor;
        let ramp = self.config.ramp.map(|length| Ramp::new(now, length, floor));
        self.enter(CircuitState::Closed(ramp), None)
    }

    pub(super) fn reopen(&mut self, now: Instant, bad: Option<BadResult>, draw: u64) -> Transition {
        self.failed_probations = self.failed_probations.saturating_add(1);
        if let CircuitState::HalfOpen(half_open) = &self.state {
            self.late_probes.keep(self.epoch, half_open.running(), now);
        }
        let bad = bad.unwrap_or(BadResult::Failure { retry_after: None });
        let duration = self.open_duration(bad, draw);
        match trip_duration(&self.config, bad) {
            // A short requested time must not shorten the doubled open duration.
            Some(retry_after) => self.open(now, Some(duration.max(retry_after)), Cause::Pushback),
            None => self.open(now, Some(duration), Cause::Probation),
        }
    }

    pub(super) fn open_duration(&self, mut bad: BadResult, draw: u64) -> Duration {
        if self.outage.is_some() && self.config.open_max.is_none() {
            bad = outage::limit_pushback(bad, &self.evidence);
        }
        open_duration(&self.config, self.failed_probations, bad, draw)
    }

    pub(super) fn open(
        &mut self,
        now: Instant,
        duration: Option<Duration>,
        cause: Cause,
    ) -> Transition {
        let until = duration.and_then(|duration| time::after(now, duration));
        let duration = duration.filter(|_| until.is_some());
        if let Some(outage) = &mut self.outage {
            outage.open(until);
        }
        self.enter(CircuitState::Open(until), Some(Opened { cause, duration }))
    }

    pub(super) fn enter(&mut self, state: CircuitState, opened: Option<Opened>) -> Transition {
        let from = self.phase().mode.state();
        if !matches!(from, State::Open | State::HalfOpen) {
            self.opened_by = CallStats::default();
        }
        let cause = opened.map(|opened| opened.cause);
        let is_probing = matches!(state, CircuitState::HalfOpen(_));
        if !is_probing && !matches!(cause, Some(Cause::FailureRatio | Cause::Probation)) {
            self.late_probes = LateProbes::default();
            self.outage = None;
        }
        self.state = state;
        self.epoch = self.epoch.next();
        self.last_cause = cause.or(self.last_cause);
        Transition {
            from,
            to: self.phase().mode.state(),
            epoch: self.epoch,
            opened,
        }
    }
}
