//! The facts that a window of ended calls lacks: calls in flight, and the usual luck.
//!
//! Failures often end sooner than successes, so the window can hold only failures while the service
//! works. And a service that answers one call in twenty has long runs of failures by chance.
//!
//! # Invariants
//! - E1: every rule here only delays the opening, and only for a bounded run of failures.
//! - E2: a service that never failed before, and has no calls in flight, needs no further evidence.

use std::mem::take;
use std::time::Duration;

use crate::breaker::config::{BreakerConfig, Rule};
use crate::breaker::half_open::{HalfOpen, ProbeResult};
use crate::breaker::state::{Epoch, Transition};
use crate::breaker::window::{Counts, Window};
use crate::failure_history::FailureHistory;
use crate::time::{self, Instant};

use super::{CircuitState, Policy};

/// The failures that outweigh one call that may still succeed. If it does, opening costs 2 %.
const FAILURES_PER_PENDING_CALL: f64 = 50.0;
/// Only one call in fifty takes this multiple of the mean, if durations are exponential.
const TAIL_FACTOR: u32 = 4;
/// An outage must have lasted this multiple of the time in which its end will be noticed.
const MIN_OUTAGE_FACTOR: u32 = 10;

/// Calls that came one at a time are no burst after a shorter pause. It is the default window.
const SEQUENTIAL_MIN_IDLE: Duration = Duration::from_secs(10);

/// The probes that must outlive the failures to end an outage. One or two may be slow failures.
const SLOW_PROBES_TO_CLOSE: usize = 3;

/// The breaker accepts to lose one part in this many of the time that a service has been down.
const ONE_PERCENT_DIVISOR: u32 = 100;

/// A service may always ask for this open duration, the shortest that `Retry-After` can state.
const PUSHBACK_MIN: Duration = Duration::from_secs(1);

/// The calls of all shards since they were last asked.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::breaker) struct Activity {
    pub(in crate::breaker) began: u64,
    pub(in crate::breaker) successes: u64,
    /// The total duration of the successes, in nanoseconds.
    pub(in crate::breaker) took: u64,
    /// The latest start of a success, in nanoseconds since the circuit's origin.
    pub(in crate::breaker) latest_success: u64,
    /// The current number. It is negative in a shard that ends the calls of other shards.
    pub(in crate::breaker) in_flight: i64,
}

impl Activity {
    /// Moves the counts of a shard into this sum. The shard keeps its calls in flight.
    pub(in crate::breaker) fn take_from(&mut self, shard: &mut Self) {
        self.began = self.began.saturating_add(take(&mut shard.began));
        self.successes = self.successes.saturating_add(take(&mut shard.successes));
        self.took = self.took.saturating_add(take(&mut shard.took));
        self.latest_success = self.latest_success.max(shard.latest_success);
        self.in_flight = self.in_flight.saturating_add(shard.in_flight);
    }
}

/// A failed call.
#[derive(Clone, Copy, Debug)]
pub(in crate::breaker) struct FailedCall {
    /// In nanoseconds since the circuit's origin.
    pub(in crate::breaker) began: u64,
    pub(in crate::breaker) took: Duration,
    pub(in crate::breaker) is_timeout: bool,
}

#[derive(Debug, Default)]
pub(in crate::breaker) struct OutageDetector {
    pub(in crate::breaker) history: FailureHistory,
    streak: Option<Streak>,
    in_flight: u64,
    latest_success: u64,
}

/// The failures since the last success.
#[derive(Clone, Copy, Debug)]
struct Streak {
    /// The start of the first failed call, its end, and the end of the latest one.
    began: Instant,
    first_ended: Instant,
    last_ended: Instant,
    took: Duration,
    latest: FailedCall,
    /// True if another call was in flight at a failure.
    is_concurrent: bool,
    /// The number of calls that began after the first failure.
    calls: u64,
}

impl OutageDetector {
    pub(in crate::breaker) fn observe(&mut self, activity: Activity) {
        self.in_flight = u64::try_from(activity.in_flight).unwrap_or(0);
        self.latest_success = activity.latest_success;
        if let Some(mean) = activity.took.checked_div(activity.successes) {
            self.record_successes(activity.successes, Duration::from_nanos(mean));
        } else if let Some(streak) = &mut self.streak {
            streak.calls = streak.calls.saturating_add(activity.began);
        }
    }

    pub(in crate::breaker) fn record_successes(&mut self, count: u64, took: Duration) {
        self.streak = None;
        self.history.record_successes(saturating_u32(count), took);
    }

    pub(in crate::breaker) fn record_failure(&mut self, failed: FailedCall, now: Instant) {
        self.history.record_failure();
        let streak = self.streak.get_or_insert(Streak {
            began: now.checked_sub(failed.took).unwrap_or(now),
            first_ended: now,
            last_ended: now,
            took: Duration::ZERO,
            latest: failed,
            is_concurrent: false,
            calls: 0,
        });
        (streak.last_ended, streak.latest) = (now, failed);
        streak.is_concurrent |= self.in_flight > 0;
        streak.took = streak.took.saturating_add(failed.took);
    }

    pub(in crate::breaker) const fn reset_streak(&mut self) {
        self.streak = None;
        self.history.reset_streak();
    }

    /// Returns the number of ended calls, and of those in flight that the window does not stand
    /// for.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates at zero"
    )]
    pub(in crate::breaker) fn calls_with_pending(
        &self,
        ended: Counts,
        window: Window,
        time_limit: Duration,
    ) -> u64 {
        let successes = to_f64(ended.calls.saturating_sub(ended.failures));
        // In steady traffic, each call in flight has a predecessor in the window (Little's law).
        let accounted = match (window, self.history.usual_duration()) {
            (Window::Time { length, .. }, Some(took)) => successes * took.div_duration_f64(length),
            _ => successes * f64::MAX,
        };
        let pending = (self.pending_calls(time_limit) - accounted) as u64;
        ended.calls.saturating_add(pending)
    }

    /// Returns true if the service is down, and not merely unlucky or slow to succeed.
    pub(in crate::breaker) fn is_outage(&self, time_limit: Duration) -> bool {
        // Calls are rejected for this long after the service has recovered.
        let success = self.history.usual_duration().unwrap_or_default();
        let delay = success.min(self.failure_tail_duration());
        // A call that began later and succeeded is newer evidence.
        let is_latest = |streak: &Streak| streak.latest.began >= self.latest_success;
        self.streak.filter(is_latest).is_some_and(|streak| {
            self.history.is_down()
                && f64::from(self.history.streak())
                    >= FAILURES_PER_PENDING_CALL * self.pending_calls(time_limit)
                && streak.last_ended.saturating_duration_since(streak.began)
                    >= delay.saturating_mul(MIN_OUTAGE_FACTOR)
        })
    }

    /// After a pause without calls, admits all calls for as long as the pause. The next call may be
    /// the first of a burst, and the last failure is old evidence.
    ///
    /// A pause is longer than the open duration, and than `least`.
    pub(super) fn admit_all_after_idle(
        &self,
        half_open: &mut HalfOpen,
        lasted: Duration,
        now: Instant,
    ) {
        let min_idle = self.min_idle_time().max(one_percent(lasted));
        let idle = now.saturating_duration_since(half_open.next_probe_at.unwrap_or(now));
        if idle > half_open.hang_after.max(min_idle) {
            let later = |(old, new): (Instant, Instant)| old.max(new);
            half_open.unlimited_until = half_open
                .unlimited_until
                .zip(time::after(now, idle))
                .map(later);
        }
    }

    /// Returns the shortest pause after which a burst may come.
    fn min_idle_time(&self) -> Duration {
        let is_concurrent = self.streak.is_some_and(|streak| streak.is_concurrent);
        if is_concurrent {
            Duration::ZERO
        } else {
            SEQUENTIAL_MIN_IDLE
        }
    }

    /// Returns true if a call of this age has outlived the failures, and does not seem to hang.
    fn suggests_recovery(&self, age: Duration) -> bool {
        let success = self.history.usual_duration().unwrap_or(Duration::MAX);
        self.failure_tail_duration() < age && age < success.saturating_mul(TAIL_FACTOR)
    }

    /// Returns true if a call of this age began no earlier than the run of failures.
    fn began_in_streak(&self, age: Duration, now: Instant) -> bool {
        self.streak
            .is_some_and(|streak| age <= now.saturating_duration_since(streak.began))
    }

    /// Returns the age that few failures reach.
    fn failure_tail_duration(&self) -> Duration {
        self.mean_failure().saturating_mul(TAIL_FACTOR)
    }

    fn mean_failure(&self) -> Duration {
        let mean = |streak: Streak| streak.took.checked_div(self.history.streak());
        self.streak.and_then(mean).unwrap_or_default()
    }

    /// Estimates the calls in flight that are older than a failure, and so may still succeed.
    fn pending_calls(&self, time_limit: Duration) -> f64 {
        // A call that reached its timeout was the oldest one.
        let Some(streak) = self.streak.filter(|streak| !streak.latest.is_timeout) else {
            return 0.0;
        };
        // No success takes longer than the lease. Older calls are endless streams, or they hang.
        let span = streak
            .last_ended
            .saturating_duration_since(streak.first_ended);
        if span >= time_limit {
            return 0.0;
        }
        let young_share = self.mean_failure().div_duration_f64(span).min(1.0);
        (to_f64(self.in_flight) - young_share * to_f64(streak.calls)).max(0.0)
    }
}

impl Policy {
    /// Returns the age of the outage, if any sign of life closes the circuit.
    pub(super) fn outage(&self, now: Instant) -> Option<Duration> {
        let since = self.probing?.outage_since?;
        let lasted = now.saturating_duration_since(since);
        self.config.closes_early().then_some(lasted)
    }

    /// Records the success of an ordinary call of an earlier epoch.
    pub(in crate::breaker) fn record_late_success(
        &mut self,
        took: Duration,
        now: Instant,
    ) -> Option<Transition> {
        self.outage(now)
            .filter(|_| self.detector.began_in_streak(took, now))?;
        self.detector.record_successes(1, took);
        Some(self.close(now))
    }

    pub(super) fn record_late_probe(
        &mut self,
        epoch: Epoch,
        is_success: bool,
        held: Duration,
        now: Instant,
    ) -> (ProbeResult, Option<Transition>) {
        let is_in_time = held < *self.config.probe_lease && self.is_probing_since(epoch);
        let counts = is_success && is_in_time && !self.config.is_textbook();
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
    pub(super) fn probes_suggest_recovery(&self, now: Instant) -> bool {
        let CircuitState::HalfOpen(half_open) = &self.state else {
            return false;
        };
        let age = half_open.age_of(SLOW_PROBES_TO_CLOSE - 1, now);
        self.outage(now).is_some() && age.is_some_and(|age| self.detector.suggests_recovery(age))
    }
}

impl BreakerConfig {
    /// Returns true if no setting asks for more than one sign of life to end an outage.
    pub(super) fn closes_early(&self) -> bool {
        self.chosen_rule() == Rule::Outage
            && *self.probe_successes == 1
            && self.slow_ratio.is_none()
    }
}

/// Returns the longest open duration that a service can request in an outage of this age.
pub(in crate::breaker) fn pushback_limit(lasted: Duration) -> Duration {
    // Many services ask for the same time in every response, whenever they will be back.
    one_percent(lasted).max(PUSHBACK_MIN)
}

pub(in crate::breaker) fn one_percent(time: Duration) -> Duration {
    time.checked_div(ONE_PERCENT_DIVISOR).unwrap_or_default()
}

fn saturating_u32(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn to_f64(count: u64) -> f64 {
    saturating_u32(count).into()
}
