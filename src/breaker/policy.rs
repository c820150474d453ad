//! The state machine of a circuit.
//!
//! # Invariants
//! - B1: every transition begins a new epoch. Results of other epochs never open a circuit.
//!   They close it only if they are successes from the same outage, and the handle was not used.
//! - B2: an open circuit admits nothing before its open duration ends. The first admitted call is a
//!   probe, unless the outage has expired.
//! - B3: the open duration starts at `open_base` after closing, doubles each time the probes fail,
//!   and never exceeds `open_max`. A time that the service requests replaces it. A duration set by
//!   the handle is not limited.
//! - B4: a call is admitted after a bounded time, regardless of the results of earlier calls.
//!   Exceptions: a forced-open circuit, a circuit that is open without an end, and a probe lease of
//!   `Duration::MAX`. During a ramp, only a share of the calls is admitted.
//! - B5: a success never opens the circuit.
//!
//! The invariants of the probes are in `half_open`.

mod transitions;

use std::time::Duration;

use crate::time::Instant;

use super::config::BreakerConfig;
use super::evidence::Evidence;
use super::half_open::{Full, HalfOpen, ProbeId, ProbeResult};
use super::late_probes::LateProbes;
use super::open_duration::{BadResult, backoff_duration, trip_duration};
use super::opening::{self, CallStats};
use super::outage::Outage;
use super::ramp::{Ramp, RampDecision};
use super::state::{AdmittedAs, Cause, Epoch, Mode, Opened, Phase, Rejected, Transition};

/// Decides transitions and admissions. It owns no clock, lock or random source.
///
/// The `draw` arguments are 64 random bits, for the jitter.
#[derive(Debug)]
pub(super) struct Policy {
    config: BreakerConfig,
    epoch: Epoch,
    state: CircuitState,
    failed_probations: u32,
    last_cause: Option<Cause>,
    opened_by: CallStats,
    pub(super) evidence: Evidence,
    late_probes: LateProbes,
    /// `Some` while the circuit is open for an outage, which any sign of life ends.
    outage: Option<Outage>,
}

#[derive(Debug)]
enum CircuitState {
    Closed(Option<Ramp>),
    /// Open until this instant; `None` means until it is reset.
    Open(Option<Instant>),
    HalfOpen(HalfOpen),
    ForcedOpen,
    Disabled,
}

impl Policy {
    pub(super) fn new(config: BreakerConfig) -> Self {
        let state = if config.enabled {
            CircuitState::Closed(None)
        } else {
            CircuitState::Disabled
        };
        Self {
            config,
            epoch: Epoch::FIRST,
            state,
            failed_probations: 0,
            last_cause: None,
            opened_by: CallStats::default(),
            evidence: Evidence::default(),
            late_probes: LateProbes::default(),
            outage: None,
        }
    }

    /// Counts probes as failed if their lease has ended.
    ///
    /// If this opens the circuit, the open duration begins when the lease ended, not at `now`.
    pub(super) fn expire(&mut self, now: Instant, draw: u64) -> Option<Transition> {
        let CircuitState::HalfOpen(half_open) = &mut self.state else {
            return None;
        };
        let lost = half_open.expire(now)?;
        Some(self.reopen(lost, None, draw))
    }

    /// Decides whether to admit a call. The first call after the open duration becomes a probe.
    pub(super) fn admit(
        &mut self,
        now: Instant,
    ) -> (Result<AdmittedAs, Rejected>, Option<Transition>) {
        let has_expired = self.has_outage_expired(now);
        if has_expired {
            // Otherwise the run would count as usual failures, and delay the next opening.
            self.evidence.forget_run();
        }
        if has_expired || (self.outage.is_some() && self.do_probes_survive(now)) {
            let transition = self.close(now);
            return (self.admit(now).0, Some(transition));
        }
        let epoch = self.epoch;
        let reject = |until| Err(Rejected::until(until, epoch, now));
        let admission = match &mut self.state {
            CircuitState::Closed(None) | CircuitState::Disabled => Ok(AdmittedAs::Call),
            CircuitState::ForcedOpen => reject(None),
            CircuitState::Closed(Some(ramp)) => match ramp.admit(now) {
                RampDecision::Rejected(until) => reject(until),
                RampDecision::Admitted => Ok(AdmittedAs::Call),
                RampDecision::Over => {
                    self.state = CircuitState::Closed(None);
                    Ok(AdmittedAs::Call)
                }
            },
            CircuitState::HalfOpen(half_open) => {
                let outage = self.outage.as_mut();
                match half_open.admit(now, *self.config.probe_lease) {
                    Ok(probe) => {
                        if let Some(outage) = outage {
                            outage.probe(&self.evidence, half_open.blocks(), now);
                        }
                        Ok(AdmittedAs::Probe(probe))
                    }
                    Err(Full(until)) => match outage.map(|it| it.admit_companion(now)) {
                        Some(true) => Ok(AdmittedAs::Companion),
                        Some(false) | None => reject(until),
                    },
                }
            }
            CircuitState::Open(until) if until.is_some_and(|until| until <= now) => {
                let transition = self.begin_probation();
                return (self.admit(now).0, Some(transition));
            }
            CircuitState::Open(until) => reject(*until),
        };
        (admission, None)
    }

    /// Returns whether a call would be admitted.
    pub(super) fn would_admit(&self, now: Instant) -> Result<(), Rejected> {
        let until = match &self.state {
            CircuitState::Closed(_) | CircuitState::Disabled => return Ok(()),
            CircuitState::Open(until) if until.is_some_and(|until| until <= now) => return Ok(()),
            CircuitState::Open(until) => *until,
            CircuitState::ForcedOpen => None,
            CircuitState::HalfOpen(half_open) => match half_open.would_admit(now) {
                Ok(()) => return Ok(()),
                Err(_) if self.outage.iter().any(|it| it.would_admit_companion(now)) => {
                    return Ok(());
                }
                Err(Full(until)) => until,
            },
        };
        Err(Rejected::until(until, self.epoch, now))
    }

    /// Returns true if results of calls of `epoch` may open the circuit.
    pub(super) fn may_open(&self, epoch: Epoch) -> bool {
        self.epoch == epoch && matches!(self.state, CircuitState::Closed(_))
    }

    /// Opens the circuit if a bad result of `epoch` exceeds a limit. `stats` already include the
    /// result.
    pub(super) fn evaluate(
        &mut self,
        epoch: Epoch,
        bad: BadResult,
        stats: CallStats,
        now: Instant,
        draw: u64,
    ) -> Option<Transition> {
        if !self.may_open(epoch) {
            return None;
        }
        let transition = if let Some(retry_after) = trip_duration(&self.config, bad) {
            self.open(now, Some(retry_after), Cause::Pushback)
        } else {
            let cause = opening::cause(&self.config, stats, &self.evidence)?;
            let is_outage = cause == Cause::FailureRatio && self.config.closes_at_first_sign();
            self.outage = is_outage.then(Outage::default);
            let duration = self.open_duration(bad, draw);
            self.open(now, Some(duration), cause)
        };
        self.opened_by = stats;
        Some(transition)
    }

    /// Records the result of a probe of `epoch`. `bad` is `None` if the probe succeeded.
    pub(super) fn settle(
        &mut self,
        epoch: Epoch,
        probe: ProbeId,
        bad: Option<BadResult>,
        now: Instant,
        draw: u64,
    ) -> (ProbeResult, Option<Transition>) {
        let Some(half_open) = self.half_open(epoch) else {
            return self.settle_late(epoch, probe, bad.is_none(), now);
        };
        let result = half_open.settle(probe, bad.is_none());
        let trips = bad.is_some_and(|bad| trip_duration(&self.config, bad).is_some());
        let transition = match result {
            ProbeResult::Passed => Some(self.close(now)),
            ProbeResult::Failed => Some(self.reopen(now, bad, draw)),
            ProbeResult::Undecided if trips => Some(self.reopen(now, bad, draw)),
            ProbeResult::Undecided | ProbeResult::Late => None,
        };
        (result, transition)
    }

    /// Records the success of an ordinary call of an earlier epoch.
    pub(super) fn succeed_late(&mut self, took: Duration, now: Instant) -> Option<Transition> {
        (self.outage.is_some() && self.evidence.began_in_run(took, now)).then(|| self.close(now))
    }

    /// Ends a probe of `epoch` without a result. Returns true if this released its slot.
    #[must_use]
    pub(super) fn release(&mut self, epoch: Epoch, probe: ProbeId, now: Instant) -> bool {
        self.late_probes.end(epoch, probe, now);
        self.half_open(epoch)
            .is_some_and(|half_open| half_open.release(probe))
    }

    /// Rejects all calls until the circuit is reset.
    pub(super) fn force_open(&mut self) -> Transition {
        let opened = Opened {
            cause: Cause::Handle,
            duration: None,
        };
        self.enter(CircuitState::ForcedOpen, Some(opened))
    }

    /// Admits all calls until the circuit is reset.
    pub(super) fn disable(&mut self) -> Transition {
        self.enter(CircuitState::Disabled, None)
    }

    /// Closes the circuit and resets the open duration to `open_base`.
    pub(super) fn reset(&mut self) -> Transition {
        self.failed_probations = 0;
        self.evidence.reset();
        self.enter(CircuitState::Closed(None), None)
    }

    /// Opens the circuit for `duration`.
    pub(super) fn open_for(&mut self, duration: Duration, now: Instant) -> Transition {
        self.open(now, Some(duration), Cause::Handle)
    }

    /// Replaces the settings. An open duration, half-open state or ramp that has begun keeps the
    /// old ones. The state changes only if the breaker is turned on or off.
    pub(super) fn reconfigure(&mut self, config: BreakerConfig) -> Option<Transition> {
        let (was_enabled, is_enabled) = (self.config.enabled, config.enabled);
        self.config = config;
        match (was_enabled, is_enabled) {
            (true, false) => Some(self.disable()),
            (false, true) => Some(self.reset()),
            (true, true) | (false, false) => None,
        }
    }

    pub(super) fn config(&self) -> &BreakerConfig {
        &self.config
    }

    pub(super) fn phase(&self) -> Phase {
        let mode = match &self.state {
            CircuitState::Closed(None) => Mode::Closed,
            CircuitState::Closed(Some(_)) => Mode::Ramp,
            CircuitState::Open(until) => Mode::Open(*until),
            CircuitState::HalfOpen(_) => Mode::HalfOpen,
            CircuitState::ForcedOpen => Mode::ForcedOpen,
            CircuitState::Disabled => Mode::Disabled,
        };
        Phase {
            epoch: self.epoch,
            mode,
        }
    }

    /// Returns true if a new circuit can replace this one, which has had no call for `idle`.
    pub(super) fn is_at_rest(&self, idle: Duration, now: Instant) -> bool {
        let is_long_past = |until| now.saturating_duration_since(until) >= idle;
        match &self.state {
            CircuitState::Closed(_) => true,
            CircuitState::Disabled => !self.config.enabled,
            CircuitState::ForcedOpen => false,
            _ if self.last_cause == Some(Cause::Handle) => false,
            CircuitState::Open(until) => until.is_some_and(is_long_past),
            CircuitState::HalfOpen(half_open) => half_open.in_flight() == 0,
        }
    }

    pub(super) fn probes_in_flight(&self) -> usize {
        match &self.state {
            CircuitState::HalfOpen(half_open) => half_open.in_flight(),
            _ => 0,
        }
    }

    pub(super) const fn failed_probations(&self) -> u32 {
        self.failed_probations
    }

    /// Returns the statistics that opened the circuit, until it closes again.
    pub(super) fn opened_by(&self) -> Option<CallStats> {
        let is_open = matches!(
            self.state,
            CircuitState::Open(_) | CircuitState::HalfOpen(_)
        );
        is_open.then_some(self.opened_by)
    }

    pub(super) const fn last_cause(&self) -> Option<Cause> {
        self.last_cause
    }

    fn half_open(&mut self, epoch: Epoch) -> Option<&mut HalfOpen> {
        match &mut self.state {
            CircuitState::HalfOpen(half_open) if self.epoch == epoch => Some(half_open),
            _ => None,
        }
    }

    fn settle_late(
        &mut self,
        epoch: Epoch,
        probe: ProbeId,
        is_good: bool,
        now: Instant,
    ) -> (ProbeResult, Option<Transition>) {
        if !(self.late_probes.end(epoch, probe, now) && is_good) {
            return (ProbeResult::Late, None);
        }
        let current = self.half_open(self.epoch).map_or(0, |it| it.successes());
        if self.late_probes.count_success().saturating_add(current) < self.config.probe_successes {
            return (ProbeResult::Undecided, None);
        }
        (ProbeResult::Passed, Some(self.close(now)))
    }

    fn has_outage_expired(&self, now: Instant) -> bool {
        self.outage.as_ref().is_some_and(|outage| {
            let open = backoff_duration(&self.config, self.failed_probations);
            outage.has_expired(&self.evidence, open, now)
        })
    }

    /// Returns true if several probes have outlived the failures, and do not seem to hang. Their
    /// successes may take minutes, in which all other calls would be rejected.
    fn do_probes_survive(&self, now: Instant) -> bool {
        let current = match &self.state {
            CircuitState::HalfOpen(half_open) => Some(half_open.running()),
            _ => None,
        };
        let probes = self
            .late_probes
            .running()
            .chain(current.into_iter().flatten());
        let ages = probes.filter_map(|probe| probe.age(now));
        self.evidence.do_calls_survive(ages)
    }
}
