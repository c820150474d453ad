//! The state machine of a circuit.
//!
//! # Invariants
//! - B1: every transition begins a new epoch. Results of other epochs never open a circuit.
//!   They close it only if they are successes from the same outage, and the handle was not used.
//! - B2: an open circuit admits nothing before its open duration ends. The first admitted call is a
//!   probe.
//! - B3: the open duration starts at `open_base` after closing, doubles each time the probes fail,
//!   and never exceeds `open_max`. A time that the service requests replaces it. A duration set by
//!   the handle is not limited.
//! - B4: a call is admitted after a bounded time, regardless of the results of earlier calls.
//!   Exceptions: a forced-open circuit, a circuit that is open without an end, and a probe lease of
//!   `Duration::MAX`. During a ramp, only a share of the calls is admitted.
//! - B5: a success never opens the circuit.
//! - B6: bad results expire only with `forget_failures`. They then neither keep a circuit open nor
//!   help to open it. An open duration is never cut short.
//!
//! The invariants of the probes are in `half_open`.

mod transitions;
mod trial;

use std::time::Duration;

use crate::classify::Outcome;
use crate::failure_history::{FailureExpiry, TTL_FROM_END};
use crate::time::Instant;

use super::config::BreakerConfig;
use super::evidence::Evidence;
use super::half_open::{HalfOpen, ProbeId, ProbeResult};
use super::hung_calls::{Cancellation, Departures};
use super::open_duration::{BadResult, small_part, trip_duration};
use super::opening::{self, CallStats};
use super::ramp::Ramp;
use super::state::{AdmittedAs, Cause, Epoch, Mode, Opened, Phase, Rejected, State, Transition};

/// The probes that must outlive the failures to end an outage. One or two may be slow failures.
const SURVIVORS: usize = 3;

/// A probe of this age may hang. The bad results then wait for its end before they expire.
const SUSPECT_PROBE: Duration = Duration::from_secs(10);

/// Decides transitions and admissions. It owns no clock, lock or random source.
///
/// The `draw` arguments are 64 random bits, for the jitter.
#[derive(Debug)]
pub(super) struct Policy {
    pub(super) config: BreakerConfig,
    epoch: Epoch,
    state: CircuitState,
    /// The state that was last reported. It differs from `state` during a trial.
    shown: State,
    pub(super) failed_probations: u32,
    pub(super) last_cause: Option<Cause>,
    opened_by: CallStats,
    pub(super) evidence: Evidence,
    expiry: FailureExpiry,
    departures: Departures,
    /// `Some` while the circuit goes back and forth between open and half-open.
    probing: Option<Probing>,
}

#[derive(Clone, Copy, Debug)]
struct Probing {
    since: Epoch,
    /// The successes of probes whose half-open state had failed. A failure is often quicker than a
    /// success, so a slow service with a few failures would otherwise never get its circuit closed.
    late_successes: u8,
    /// The time of the opening, if that was for an outage.
    outage_since: Option<Instant>,
}

#[derive(Debug)]
enum CircuitState {
    Closed(Option<Ramp>),
    /// Open until this instant; `None` means until it is reset.
    Open(Option<Instant>),
    /// Boxed: few circuits are half-open, and this state would enlarge all of them.
    HalfOpen(Box<HalfOpen>),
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
            shown: if config.enabled {
                State::Closed
            } else {
                State::Disabled
            },
            config,
            epoch: Epoch::FIRST,
            state,
            failed_probations: 0,
            last_cause: None,
            opened_by: CallStats::default(),
            evidence: Evidence::default(),
            expiry: FailureExpiry::default(),
            departures: Departures::default(),
            probing: None,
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
        let transition = match (&self.state, self.lapsed_at(now)) {
            (_, Some(lapsed)) => Some(self.lapse(lapsed)),
            (&CircuitState::Open(Some(until)), _) if until <= now => {
                Some(self.begin_probation(until))
            }
            _ if self.do_probes_survive(now) => {
                self.evidence.reset_streak();
                Some(self.close(now))
            }
            _ => None,
        };
        let (epoch, outage) = (self.epoch, self.outage(now));
        let admission = match &mut self.state {
            CircuitState::Closed(ramp) => {
                ramp.take_if(|ramp| ramp.is_over(now));
                let admission = ramp.as_mut().map_or(Ok(()), |ramp| ramp.admit(now));
                admission.map(|()| AdmittedAs::Call)
            }
            CircuitState::HalfOpen(half_open) => {
                if let Some(lasted) = outage {
                    let least = self.evidence.shortest_pause().max(small_part(lasted));
                    half_open.make_up_for_pause(least, now);
                }
                half_open.admit(now).map(AdmittedAs::Probe)
            }
            CircuitState::Open(until) => Err(*until),
            CircuitState::ForcedOpen => Err(None),
            CircuitState::Disabled => Ok(AdmittedAs::Call),
        };
        let admission = admission.map_err(|until| Rejected::until(until, epoch, now));
        (admission, transition)
    }

    /// Returns whether a call would be admitted.
    pub(super) fn would_admit(&mut self, now: Instant) -> Result<(), Rejected> {
        if self.lapsed_at(now).is_some() || self.do_probes_survive(now) {
            return Ok(());
        }
        match &mut self.state {
            CircuitState::HalfOpen(half_open) => {
                let reject = |until| Rejected::until(until, self.epoch, now);
                half_open.would_admit(now).map_err(reject)
            }
            _ => self.phase().check(|| now).unwrap_or(Ok(())),
        }
    }

    /// Returns true if results of calls of `epoch` may open the circuit.
    pub(super) fn may_open(&self, epoch: Epoch) -> bool {
        self.epoch == epoch && matches!(self.state, CircuitState::Closed(_))
    }

    /// Returns true if the circuit has only been open and half-open since `epoch`.
    pub(super) fn is_probing_since(&self, epoch: Epoch) -> bool {
        self.probing.is_some_and(|probing| probing.since <= epoch)
    }

    /// Returns true if a call that was cancelled at this age counts as a failure.
    pub(super) fn counts_cancelled(
        &mut self,
        how: Cancellation,
        age: Duration,
        now: Instant,
    ) -> bool {
        let usual = self.evidence.results.usual_duration();
        let run = self.evidence.results.streak();
        how.is_failure(&self.config, age, usual)
            && self.departures.counts(&self.config, run, age, now)
    }

    /// Forgets the bad results of a closed circuit if they had expired when a call `began`. Returns
    /// true if the statistics must forget them too.
    #[must_use]
    pub(super) fn forget_expired(&mut self, began: Instant) -> bool {
        let has_expired = self.expired_at(began).is_some();
        if has_expired {
            self.expiry = FailureExpiry::default();
            self.evidence.reset_streak();
        }
        has_expired
    }

    /// Records the times of a call with a bad result. A circuit that stays open for long remembers
    /// it longer, so that calls which are rarer than a minute can open it.
    pub(super) fn remember(&mut self, began: Instant, now: Instant) {
        self.expiry.record(began, now);
        let open = self.config.open_max.filter(|max| *max != Duration::MAX);
        let open = open.unwrap_or(*self.config.open_base);
        self.expiry.extend(now, open.saturating_add(TTL_FROM_END));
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
            self.open(now, retry_after, Cause::Pushback)
        } else {
            let cause = opening::cause(&self.config, stats, &self.evidence)?;
            let is_outage = cause == Cause::FailureRatio && self.config.closes_at_first_sign();
            self.begin_probing(is_outage.then_some(now));
            self.open(now, self.open_duration(bad, now, draw), cause)
        };
        self.opened_by = stats;
        Some(transition)
    }

    /// Records the result of a probe of `epoch`. `bad` is `None` if the probe succeeded. It has
    /// `held` its lease for this time.
    pub(super) fn settle(
        &mut self,
        epoch: Epoch,
        probe: ProbeId,
        bad: Option<BadResult>,
        held: Duration,
        now: Instant,
        draw: u64,
    ) -> (ProbeResult, Option<Transition>) {
        let Some(half_open) = self.half_open(epoch) else {
            return self.settle_late(epoch, bad.is_none(), held, now);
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
        self.outage(now)
            .filter(|_| self.evidence.began_in_run(took, now))?;
        self.evidence.record_successes(1, took);
        Some(self.close(now))
    }

    /// Ends a probe of `epoch` without a result. Returns true if this released its slot.
    #[must_use]
    pub(super) fn release(&mut self, epoch: Epoch, probe: ProbeId) -> bool {
        self.half_open(epoch)
            .is_some_and(|half_open| half_open.release(probe))
    }

    pub(super) fn stale_outcome(&mut self, epoch: Epoch, probe: ProbeId, now: Instant) -> Outcome {
        let Some(half_open) = self.half_open(epoch) else {
            return Outcome::Ignored;
        };
        let outcome = half_open.stale_outcome(probe, now);
        if outcome == Outcome::Success {
            // The outage may go on. If its failures counted as usual, the circuit would open late.
            self.evidence.reset_streak();
        }
        outcome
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
        self.evidence = Evidence::default();
        self.expiry = FailureExpiry::default();
        self.enter(CircuitState::Closed(None), None)
    }

    /// Opens the circuit for `duration`.
    pub(super) fn open_for(&mut self, duration: Duration, now: Instant) -> Transition {
        self.expiry = FailureExpiry::default();
        self.open(now, duration, Cause::Handle)
    }

    /// Replaces the settings. An open duration, half-open state or ramp that has begun keeps the
    /// old ones, except the lease. The state changes only if the breaker is turned on or off.
    pub(super) fn reconfigure(&mut self, config: BreakerConfig) -> Option<Transition> {
        let (was_enabled, is_enabled) = (self.config.enabled, config.enabled);
        if let CircuitState::HalfOpen(half_open) = &mut self.state {
            half_open.lease = *config.probe_lease;
        }
        self.config = config;
        match (was_enabled, is_enabled) {
            (true, false) => Some(self.disable()),
            (false, true) => Some(self.reset()),
            (true, true) | (false, false) => None,
        }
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
    pub(super) fn is_evictable(&self, idle: Duration, now: Instant) -> bool {
        let is_long_past = |until| now.saturating_duration_since(until) >= idle;
        match &self.state {
            CircuitState::Closed(_) => true,
            CircuitState::Disabled => !self.config.enabled,
            CircuitState::ForcedOpen => false,
            // The verdict of a trial must not keep another key from getting a stack.
            _ if self.is_dry_run() => true,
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

    /// Returns the statistics that opened the circuit, until it closes again.
    pub(super) fn opened_by(&self) -> Option<CallStats> {
        let is_open = matches!(
            self.state,
            CircuitState::Open(_) | CircuitState::HalfOpen(_)
        );
        is_open.then_some(self.opened_by)
    }

    fn half_open(&mut self, epoch: Epoch) -> Option<&mut HalfOpen> {
        match &mut self.state {
            CircuitState::HalfOpen(half_open) if self.epoch == epoch => Some(half_open),
            _ => None,
        }
    }

    /// Returns the instant at which the reason for an open or half-open circuit has expired.
    fn lapsed_at(&self, now: Instant) -> Option<Instant> {
        let may_lapse = match &self.state {
            CircuitState::Open(until) => until.is_some(),
            CircuitState::HalfOpen(half_open) => half_open.age_of(0, now) < Some(SUSPECT_PROBE),
            CircuitState::Closed(_) | CircuitState::ForcedOpen | CircuitState::Disabled => false,
        };
        self.expired_at(now).filter(|_| may_lapse)
    }

    /// Returns the instant at which the bad results have expired, if they have.
    fn expired_at(&self, now: Instant) -> Option<Instant> {
        let passed = self.expiry.passed_at(now);
        passed.filter(|_| self.config.forgets_failures())
    }

    /// Returns the age of the outage, if any sign of life closes the circuit.
    fn outage(&self, now: Instant) -> Option<Duration> {
        let since = self.probing?.outage_since?;
        let lasted = now.saturating_duration_since(since);
        self.config.closes_at_first_sign().then_some(lasted)
    }

    fn settle_late(
        &mut self,
        epoch: Epoch,
        is_good: bool,
        held: Duration,
        now: Instant,
    ) -> (ProbeResult, Option<Transition>) {
        let is_in_time = held < *self.config.probe_lease && self.is_probing_since(epoch);
        let counts = is_good && is_in_time && !self.config.is_textbook();
        let current = self.half_open(self.epoch).map_or(0, |it| it.successes);
        let Some(probing) = self.probing.as_mut().filter(|_| counts) else {
            return (ProbeResult::Late, None);
        };
        probing.late_successes = probing.late_successes.saturating_add(1);
        if probing.late_successes.saturating_add(current) < *self.config.probe_successes {
            return (ProbeResult::Undecided, None);
        }
        (ProbeResult::Passed, Some(self.close(now)))
    }

    /// Returns true if several probes have outlived the failures of an outage. Their successes may
    /// take minutes, in which all other calls would be rejected.
    fn do_probes_survive(&self, now: Instant) -> bool {
        let CircuitState::HalfOpen(half_open) = &self.state else {
            return false;
        };
        let age = half_open.age_of(SURVIVORS - 1, now);
        self.outage(now).is_some() && age.is_some_and(|age| self.evidence.survives(age))
    }
}
