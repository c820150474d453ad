//! The facts that a window of ended calls lacks: calls in flight, and the usual luck.
//!
//! Failures often end sooner than successes, so the window can hold only failures while the service
//! works. And a service that answers one call in twenty has long runs of failures by chance.
//!
//! # Invariants
//! - E1: every rule here only delays the opening, and only for a bounded run of failures.
//! - E2: a service that never failed before, and has no calls in flight, needs no further evidence.

use std::time::Duration;

use crate::time::Instant;

use super::hung_calls::MeanDuration;
use super::window::{Counts, Window};

/// The usual share of failures, and the mean duration of a failure, follow this many calls.
const MEMORY: u32 = 16;
/// A run of failures is an outage if bad luck gives it less often than this.
const BAD_LUCK: f64 = 1e-6;
/// This run is always enough. A service that answers 3 % of its calls almost never has one.
const RUN_MAX: f64 = 500.0;
/// A longer run was an outage, and adds no more than this to the usual failures.
const USUAL_RUN_MAX: u32 = 100;
/// The failures that outweigh one call that may still succeed.
const FAILURES_PER_PENDING: f64 = 50.0;
/// Few failures, and few successes, take this many times their mean duration.
const OUTLIVES: u32 = 4;
/// The probes that must outlive the failures to end an outage. One may be a slow failure.
const SURVIVORS: usize = 3;
/// An outage must have lasted this many times the delay with which its end will be noticed.
const PAYOFF: u32 = 10;
/// A failure after a longer pause begins a new [`Wave`]. An outage expires no sooner.
pub(super) const PAUSE: Duration = Duration::from_secs(10);

/// The calls of all shards since they were last asked.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Activity {
    pub(super) began: u64,
    pub(super) successes: u64,
    /// The total duration of the successes, in nanoseconds.
    pub(super) took: u64,
    /// The latest start of a success, in nanoseconds since the circuit's origin.
    pub(super) latest_success: u64,
    /// The current number. It is negative in a shard that ends the calls of other shards.
    pub(super) in_flight: i64,
}

impl Activity {
    /// Returns the counts, and starts them again.
    pub(super) fn take(&mut self) -> Self {
        let in_flight = self.in_flight;
        std::mem::replace(
            self,
            Self {
                in_flight,
                ..Self::default()
            },
        )
    }

    pub(super) fn sum(shards: impl Iterator<Item = Self>) -> Self {
        shards.fold(Self::default(), |sum, shard| Self {
            began: sum.began.saturating_add(shard.began),
            successes: sum.successes.saturating_add(shard.successes),
            took: sum.took.saturating_add(shard.took),
            latest_success: sum.latest_success.max(shard.latest_success),
            in_flight: sum.in_flight.saturating_add(shard.in_flight),
        })
    }
}

/// A failed call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failed {
    /// In nanoseconds since the circuit's origin.
    pub(super) began: u64,
    pub(super) took: Duration,
    pub(super) is_timeout: bool,
}

#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) mean_success: MeanDuration,
    /// The recent successes, and the failures between them. Both decay with each success.
    successes: f64,
    failures: f64,
    latest_success: u64,
    run: Option<Run>,
    in_flight: u64,
}

/// The failures since the last success.
#[derive(Clone, Copy, Debug)]
struct Run {
    failures: u32,
    /// The start of the first failed call.
    began: Instant,
    mean_failure: Duration,
    latest: Failed,
    most_in_flight: u64,
    wave: Wave,
}

/// The ends of failures without a pause between them, and the calls that began meanwhile.
#[derive(Clone, Copy, Debug)]
struct Wave {
    first: Instant,
    last: Instant,
    calls: u64,
}

impl Evidence {
    pub(super) fn observe(&mut self, activity: Activity) {
        self.in_flight = u64::try_from(activity.in_flight).unwrap_or(0);
        self.latest_success = self.latest_success.max(activity.latest_success);
        self.mean_success.record(activity.successes, activity.took);
        if activity.successes > 0 {
            self.end_run(activity.successes);
        } else if let Some(run) = &mut self.run {
            run.wave.calls = run.wave.calls.saturating_add(activity.began);
        }
    }

    /// Records that successes ended the run of failures.
    pub(super) fn end_run(&mut self, successes: u64) {
        let failures = self.run.take().map_or(0, |run| run.failures);
        let memory = f64::from(MEMORY);
        let kept = (1.0 - 1.0 / memory).powf(real(successes));
        self.failures = (self.failures + f64::from(failures.min(USUAL_RUN_MAX))) * kept;
        self.successes = memory - (memory - self.successes) * kept;
    }

    pub(super) fn record_failure(&mut self, failed: Failed, now: Instant) {
        let wave = Wave {
            first: now,
            last: now,
            calls: 0,
        };
        let run = self.run.get_or_insert(Run {
            failures: 0,
            began: now.checked_sub(failed.took).unwrap_or(now),
            mean_failure: Duration::ZERO,
            latest: failed,
            most_in_flight: 0,
            wave,
        });
        if now.saturating_duration_since(run.wave.last) > PAUSE {
            run.wave = wave;
        }
        run.wave.last = now;
        run.latest = failed;
        run.most_in_flight = run.most_in_flight.max(self.in_flight);
        run.failures = run.failures.saturating_add(1);
        let share = |took: Duration| took.checked_div(run.failures.min(MEMORY));
        let (old, new) = (share(run.mean_failure), share(failed.took));
        let rest = run.mean_failure.saturating_sub(old.unwrap_or_default());
        run.mean_failure = rest.saturating_add(new.unwrap_or_default());
    }

    /// Forgets the run of failures, but not the usual share of failures.
    pub(super) const fn forget_run(&mut self) {
        self.run = None;
    }

    /// Forgets all failures.
    pub(super) fn reset(&mut self) {
        *self = Self {
            mean_success: self.mean_success,
            ..Self::default()
        };
    }

    /// Returns `counts` with the calls in flight that the window does not account for.
    pub(super) fn with_pending(&self, counts: Counts, window: Window, lease: Duration) -> Counts {
        let successes = counts.calls.saturating_sub(counts.failures);
        // In steady traffic, each call in flight has a predecessor in the window (Little's law).
        let accounted = match window {
            _ if successes == 0 => 0.0,
            Window::Time { length, .. } => {
                let success = self.mean_success.get().unwrap_or_default();
                let failure = self.run.map(|run| run.mean_failure).unwrap_or_default();
                real(successes) * success.div_duration_f64(length)
                    + real(counts.failures) * failure.div_duration_f64(length)
            }
            Window::Count { .. } => f64::INFINITY,
        };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the cast saturates at zero"
        )]
        let pending = (self.pending(lease) - accounted) as u64;
        Counts {
            calls: counts.calls.saturating_add(pending),
            ..counts
        }
    }

    /// Returns true if the service is down, and not merely unlucky or slow to succeed.
    pub(super) fn is_outage(&self, lease: Duration) -> bool {
        // A call that began later and succeeded is newer evidence.
        let Some(run) = self
            .run
            .filter(|run| run.latest.began >= self.latest_success)
        else {
            return false;
        };
        let needed = self.run_by_bad_luck();
        let needed = needed.max(FAILURES_PER_PENDING * self.pending(lease));
        // Calls are rejected for this long after the service has recovered.
        let success = self.mean_success.get().unwrap_or_default();
        let delay = success.min(run.mean_failure.saturating_mul(OUTLIVES));
        f64::from(run.failures) >= needed && self.lasted() >= delay.saturating_mul(PAYOFF)
    }

    /// Returns the time from the start of the first failed call to the latest failure.
    pub(super) fn lasted(&self) -> Duration {
        let lasted = |run: Run| run.wave.last.saturating_duration_since(run.began);
        self.run.map(lasted).unwrap_or_default()
    }

    /// Returns the largest number of calls that were in flight beside a failure of the run.
    pub(super) fn most_in_flight(&self) -> u64 {
        self.run.map_or(0, |run| run.most_in_flight)
    }

    /// Returns true if several calls of these ages have outlived the failures, and are still young
    /// enough to succeed.
    pub(super) fn do_calls_survive(&self, ages: impl Iterator<Item = Duration>) -> bool {
        let Some(run) = self.run else {
            return false;
        };
        let success = self.mean_success.get().unwrap_or(Duration::MAX);
        let survives = run.mean_failure.saturating_mul(OUTLIVES)..success.saturating_mul(OUTLIVES);
        ages.filter(|age| survives.contains(age)).count() >= SURVIVORS
    }

    /// Returns true if a call of this age began no earlier than the run of failures.
    pub(super) fn began_in_run(&self, age: Duration, now: Instant) -> bool {
        self.run
            .is_some_and(|run| age <= now.saturating_duration_since(run.began))
    }

    /// Returns the longest run that the usual share of failures explains.
    ///
    /// After `s` successes and `f` failures, a run of `r` has a chance of about `(f / (f + r))^s`.
    /// Unlike `share^r`, this allows for the error of a share that few calls have shown.
    fn run_by_bad_luck(&self) -> f64 {
        let factor = BAD_LUCK.powf(-1.0 / self.successes.max(1.0)) - 1.0;
        (self.failures * factor).min(RUN_MAX)
    }

    /// Estimates the calls in flight that are older than a failure, and so may still succeed.
    fn pending(&self, lease: Duration) -> f64 {
        // A call that reached its timeout was the oldest one.
        let Some(run) = self.run.filter(|run| !run.latest.is_timeout) else {
            return 0.0;
        };
        // No success takes longer than the lease. Older calls are endless streams, or they hang.
        let span = run.wave.last.saturating_duration_since(run.wave.first);
        if span >= lease {
            return 0.0;
        }
        let young = if span > run.mean_failure {
            run.mean_failure.div_duration_f64(span)
        } else {
            1.0
        };
        (real(self.in_flight) - young * real(run.wave.calls)).max(0.0)
    }
}

fn real(count: u64) -> f64 {
    u32::try_from(count).unwrap_or(u32::MAX).into()
}
