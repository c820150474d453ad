//! The state machine of a circuit.
//!
//! # Invariants
//! - B1: every transition begins a new epoch. Calls and results of other epochs change nothing.
//! - B2: an open circuit admits nothing before its open duration ends. The first admitted call is a
//!   probe.
//! - B3: the open duration starts at `open_base` after closing, doubles each time the probes fail,
//!   and never exceeds `open_max`. A time that the service requests replaces it. A duration set by
//!   the handle is not limited.
//! - B4: a call is admitted after a bounded time, regardless of the results of earlier calls.
//!   Exceptions: a forced-open circuit, a circuit that is open without an end, and a probe lease of
//!   `Duration::MAX`. During a ramp, only a share of the calls is admitted.
//! - B5: a success never opens the circuit.
//!
//! The invariants of the probes are in `half_open`.

use std::num::NonZeroU32;
use std::time::Duration;

use crate::time::{self, Instant};

use super::config::{BreakerConfig, Cancelled};
use super::half_open::{Full, HalfOpen, ProbeId, ProbeResult};
use super::hung_calls::MeanDuration;
use super::open_duration::{BadResult, backoff_duration, open_duration, trip_duration};
use super::ramp::{Ramp, RampDecision};
use super::state::{Cause, Epoch, Mode, Opened, Phase, Rejected, State, Transition};
use super::window::Counts;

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
    mean_duration: MeanDuration,
}

/// The statistics that decide whether a circuit opens.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallStats {
    pub(super) counts: Counts,
    pub(super) consecutive_failures: u32,
}

/// The role of an admitted call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdmittedAs {
    Call,
    Probe(ProbeId),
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
            mean_duration: MeanDuration::default(),
        }
    }

    /// Returns true if a call that was cancelled at this age counts as a failure.
    ///
    /// `successes` holds the number of calls that succeeded since the last invocation, and their
    /// total duration in nanoseconds.
    pub(super) fn is_failure(&mut self, cancelled_at: Duration, successes: (u64, u64)) -> bool {
        self.mean_duration.record(successes.0, successes.1);
        match self.config.cancelled {
            Cancelled::Ignore => {
                let factor = self.config.overdue_factor;
                self.mean_duration.is_overdue(factor, cancelled_at)
            }
            Cancelled::Failure => true,
            Cancelled::FailureAfter(age) => age != Duration::MAX && cancelled_at >= age,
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
                match half_open.admit(now, *self.config.probe_lease) {
                    Ok(probe) => Ok(AdmittedAs::Probe(probe)),
                    Err(Full(until)) => reject(until),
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
            let cause = self.cause(stats)?;
            let duration = open_duration(&self.config, self.failed_probations, bad, draw);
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
            return (ProbeResult::Late, None);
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

    /// Ends a probe of `epoch` without a result. Returns true if this released its slot.
    #[must_use]
    pub(super) fn release(&mut self, epoch: Epoch, probe: ProbeId) -> bool {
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

    fn begin_probation(&mut self) -> Transition {
        let config = &self.config;
        let hang_after = backoff_duration(config, self.failed_probations);
        let half_open = HalfOpen::new(config.probes, config.probe_successes, hang_after);
        self.enter(CircuitState::HalfOpen(half_open), None)
    }

    fn close(&mut self, now: Instant) -> Transition {
        self.failed_probations = 0;
        let floor = self.config.ramp_floor;
        let ramp = self.config.ramp.map(|length| Ramp::new(now, length, floor));
        self.enter(CircuitState::Closed(ramp), None)
    }

    fn reopen(&mut self, now: Instant, bad: Option<BadResult>, draw: u64) -> Transition {
        self.failed_probations = self.failed_probations.saturating_add(1);
        let bad = bad.unwrap_or(BadResult::Failure { retry_after: None });
        let duration = open_duration(&self.config, self.failed_probations, bad, draw);
        match trip_duration(&self.config, bad) {
            // A short requested time must not shorten the doubled open duration.
            Some(retry_after) => self.open(now, Some(duration.max(retry_after)), Cause::Pushback),
            None => self.open(now, Some(duration), Cause::Probation),
        }
    }

    fn open(&mut self, now: Instant, duration: Option<Duration>, cause: Cause) -> Transition {
        let until = duration.and_then(|duration| time::after(now, duration));
        let duration = duration.filter(|_| until.is_some());
        self.enter(CircuitState::Open(until), Some(Opened { cause, duration }))
    }

    fn enter(&mut self, state: CircuitState, opened: Option<Opened>) -> Transition {
        let from = self.phase().mode.state();
        if !matches!(from, State::Open | State::HalfOpen) {
            self.opened_by = CallStats::default();
        }
        self.state = state;
        self.epoch = self.epoch.next();
        self.last_cause = opened.map(|opened| opened.cause).or(self.last_cause);
        Transition {
            from,
            to: self.phase().mode.state(),
            epoch: self.epoch,
            opened,
        }
    }

    /// Returns the limit that `stats` exceed, if any.
    fn cause(&self, stats: CallStats) -> Option<Cause> {
        let config = &self.config;
        let CallStats {
            counts,
            consecutive_failures,
        } = stats;
        let limit = config.consecutive_failures.map(NonZeroU32::get);
        if limit.is_some_and(|limit| consecutive_failures >= limit) {
            return Some(Cause::ConsecutiveFailures);
        }
        if counts.calls < u64::from(config.min_calls) {
            return None;
        }
        let reached = |ratio: Option<_>, part| {
            ratio.is_some_and(|ratio: crate::Ratio| ratio.is_reached(part, counts.calls))
        };
        if reached(config.failure_ratio, counts.failures) {
            return Some(Cause::FailureRatio);
        }
        reached(config.slow_ratio, counts.slow).then_some(Cause::SlowRatio)
    }
}
