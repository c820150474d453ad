//! The calls of a job, which wait instead of failing.
//!
//! # Invariants
//! - J1: at most `max_waiting` calls count as waiting. Only these wait for admission, or for the
//!   end of an outage.
//! - J2: a rejection that a call waits for uses no attempt.
//! - J3: an outage needs consecutive failures of *first* attempts. Retries do not count, because
//!   the items that always fail collect in the workers of a healthy job.
//! - J4: an outage ends with the first success, and delays no call after `max_delay`.
//! - J5: failures expire. A call that begins after that, while no call waits, finds no outage.

use std::mem;
use std::time::Duration;

use crate::classify::{Failure, Pushback};
use crate::error::{Class, Executed, Rejection};
use crate::failure_history::{FailureExpiry, TTL_FROM_END};
use crate::sync::{Lock, Toggle};
use crate::time::{self, Instant};

use super::Stop;
use super::layer::Shared;
use super::policy::RetryState;

/// The consecutive failed first attempts that are an outage. Each may be a lost POST, and a wrong
/// verdict costs only time. So a job needs far less evidence than a breaker.
const OUTAGE_AFTER: u32 = 10;

/// The longest delay in an outage, for each other call that waits. The mean delay is half of it, so
/// all calls together send one attempt in 5 s.
const DELAY_PER_WAITER: Duration = Duration::from_secs(10);

/// The range of a call's time until its next check grows by this much with each check. It is the
/// open duration of a default circuit.
const CHECK_STEP: Duration = Duration::from_millis(250);

/// The range stops growing at 20 s. After a long wait, the calls then return over that time.
const CHECKS_MAX: u8 = 80;

/// gRPC's counterpart of a 503. Its classifier does not mark it as an overload.
const UNAVAILABLE: u16 = 14;

/// The steps that batch mode adds to a call. Outside batch mode, they do nothing.
pub(super) struct BatchMode<'a, S> {
    /// `None` outside batch mode.
    job: Option<&'a mut Job>,
    layer: &'a Shared<S>,
}

/// The state of one call of a job.
#[derive(Debug, Default)]
pub(super) struct Job {
    /// The number of checks since the last attempt that ran.
    checks: u8,
    /// True if the call counts toward `max_waiting`.
    is_waiting: bool,
    /// `Some` if the call is not retried, and waits only to pause its worker.
    ends_with: Option<Stop>,
}

/// State that the calls of one layer share.
#[derive(Debug)]
pub(super) struct Waiters {
    /// Lets a healthy call skip the lock. It changes only under the lock.
    has_failures: Toggle,
    counts: Lock<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    waiting: u32,
    failures: u32,
    outage_since: Option<Instant>,
    expiry: FailureExpiry,
}

impl<'a, S> BatchMode<'a, S> {
    #[inline]
    pub(super) const fn new(job: &'a mut Option<Job>, layer: &'a Shared<S>) -> Self {
        Self {
            job: job.as_mut(),
            layer,
        }
    }

    /// Records the start of the call.
    #[inline]
    pub(super) fn record_call(self) {
        if self.job.is_some() {
            self.layer.waiters().record_call();
        }
    }

    /// Records a successful attempt, which ends an outage.
    #[inline]
    pub(super) fn record_success(self) {
        if self.job.is_some() {
            self.layer.waiters().record_success();
        }
    }

    /// Records a transient failure. Without room to wait, the call is retried as any other.
    pub(super) fn record_failure(self, call: &RetryState, failure: Failure, now: Instant) {
        let Some(job) = self.job.filter(|_| failure.is_transient()) else {
            return;
        };
        let is_first = call.attempt().number() == 1;
        self.layer.waiters().record_failure(is_first, now);
        job.checks = 0;
        job.join(self.layer);
    }

    /// Returns true if a retry needs no permission. The default budget does not apply in batch
    /// mode, but a budget that the user has set does.
    pub(super) fn is_exempt_from_budget(self) -> bool {
        self.job.is_some() && !self.layer.is_budget_set()
    }

    /// Returns when to send the same attempt again after an inner layer has rejected it, or why the
    /// call ends. Outside batch mode, the call always ends.
    pub(super) fn wait_for_admission(
        self,
        call: &RetryState,
        rejection: Option<&Rejection>,
        has_copy: bool,
    ) -> Result<Instant, Stop> {
        let job = self.job.ok_or(Stop::NotTransient)?;
        let rejection = rejection
            .filter(|each| can_wait_for(each))
            .ok_or(Stop::NotTransient)?;
        if !has_copy {
            return Err(Stop::NotReplayable);
        }
        let now = time::now();
        let asked = rejection.retry_after().unwrap_or_default();
        if asked > *self.layer.settings().get().max_delay {
            return Err(Stop::Pushback);
        }
        let at = match call.end_of_wait(asked, now) {
            Ok(least) => job.next_check(self.layer, call, least),
            // The call uses up its time. If it ended now, so would the next item, and the next.
            Err(stop) => call.end().filter(|end| now < *end).ok_or(stop)?,
        };
        job.join(self.layer).then_some(at).ok_or(Stop::NotTransient)
    }

    /// Delays the end of a call that cannot be sent again. Its worker would otherwise send the next
    /// item into the same outage or rate limit, and lose that too.
    pub(super) fn pause(
        self,
        call: &RetryState,
        stop: Stop,
        failure: Failure,
        now: Instant,
    ) -> Option<Instant> {
        let job = self.job?;
        let is_final = is_final_overload(failure)
            || matches!(
                stop,
                Stop::NotSafe | Stop::NotReplayable | Stop::NotTransient
            );
        if !(job.is_waiting && is_final) {
            return None;
        }
        job.ends_with = Some(stop);
        let asked = match failure.requested_pushback() {
            Pushback::After(asked) if asked <= *self.layer.settings().get().max_delay => asked,
            _ => Duration::ZERO,
        };
        time::after(now, asked.min(spare_time(call, now)))
    }

    /// Returns why the call ends after its wait, if that wait is a [pause](Self::pause).
    pub(super) fn stop_after_pause(self) -> Option<Stop> {
        self.job?.ends_with
    }

    /// Returns when to check again if an outage delays the call. `until` holds the end of that
    /// delay between the checks.
    pub(super) fn wait_for_service(
        self,
        call: &RetryState,
        until: &mut Option<Instant>,
    ) -> Option<Instant> {
        let job = self.job?;
        let layer = self.layer;
        let now = time::now();
        let max_delay = *layer.settings().get().max_delay;
        let is_ending = job.ends_with.is_some();
        // The first retry is not delayed: it ends a short failure, or follows a rate limit's reset.
        if !job.is_waiting || (call.attempt().number() == 2 && !is_ending) {
            return None;
        }
        // A single call needs no delay if it has a backoff.
        let others = layer.waiters().others_in_outage(max_delay, now)?;
        let longest = DELAY_PER_WAITER.saturating_mul(others.max(is_ending.into()));
        let until = *until.get_or_insert_with(|| at_most(longest, layer, call, now));
        (now < until).then(|| job.next_check(layer, call, now).min(until))
    }

    /// Records that the call sends its next attempt or ends.
    #[inline]
    pub(super) fn stop_waiting(self) {
        if let Some(job) = self.job {
            job.leave(self.layer);
        }
    }
}

impl Job {
    /// Stops counting the call as waiting.
    fn leave<S>(&mut self, layer: &Shared<S>) {
        if mem::take(&mut self.is_waiting) {
            let now = time::now();
            let mut counts = layer.waiters().counts.lock();
            counts.waiting = counts.waiting.saturating_sub(1);
            // The job has sent nothing during this wait, so the wait is no sign of health.
            counts.expiry.extend(now, TTL_FROM_END);
        }
    }

    /// Counts the call as waiting. Returns false if `max_waiting` calls already wait.
    fn join<S>(&mut self, layer: &Shared<S>) -> bool {
        let max_waiting = *layer.settings().get().max_waiting;
        let mut counts = layer.waiters().counts.lock();
        self.is_waiting = counts.waiting < max_waiting;
        counts.waiting = counts.waiting.saturating_add(self.is_waiting.into());
        self.is_waiting
    }

    fn next_check<S>(&mut self, layer: &Shared<S>, call: &RetryState, from: Instant) -> Instant {
        self.checks = self.checks.saturating_add(1).min(CHECKS_MAX);
        let longest = CHECK_STEP.saturating_mul(self.checks.into());
        at_most(longest, layer, call, from)
    }
}

impl Waiters {
    pub(super) fn new() -> Self {
        Self {
            has_failures: Toggle::new(false),
            counts: Lock::default(),
        }
    }

    /// Records the start of a call.
    #[inline]
    fn record_call(&self) {
        if self.has_failures.is_on() {
            let now = time::now();
            let mut counts = self.counts.lock();
            if counts.waiting == 0 && counts.expiry.has_passed(now) {
                self.forget_failures(&mut counts);
            }
        }
    }

    #[inline]
    fn record_success(&self) {
        if self.has_failures.is_on() {
            self.forget_failures(&mut self.counts.lock());
        }
    }

    fn forget_failures(&self, counts: &mut Counts) {
        counts.failures = 0;
        counts.outage_since = None;
        self.has_failures.turn(false);
    }

    fn record_failure(&self, is_first_attempt: bool, now: Instant) {
        let mut counts = self.counts.lock();
        counts.expiry.extend(now, TTL_FROM_END);
        if !is_first_attempt {
            return;
        }
        counts.failures = counts.failures.saturating_add(1);
        if counts.failures == OUTAGE_AFTER {
            counts.outage_since = Some(now);
        }
        self.has_failures.turn(true);
    }

    /// Returns the number of other waiting calls, if there is an outage younger than `max_delay`.
    fn others_in_outage(&self, max_delay: Duration, now: Instant) -> Option<u32> {
        let counts = self.counts.lock();
        let age = now.saturating_duration_since(counts.outage_since?);
        (age < max_delay).then(|| counts.waiting.saturating_sub(1))
    }
}

/// Returns true if the request did not run, and the layer that rejected it may admit it later.
fn can_wait_for(rejection: &Rejection) -> bool {
    rejection.kind().entry().class == Class::Temporary && rejection.executed() == Executed::No
}

/// Returns true for a current overload whose retry the server forbids, as our server does if the
/// overload has blocked the request's idempotency key. A 500 may be about a single item instead.
fn is_final_overload(failure: Failure) -> bool {
    let is_unavailable = failure.code().is_some_and(|code| code.get() == UNAVAILABLE);
    (failure.is_overload() || is_unavailable)
        && failure.requested_pushback() == Pushback::Never
        && !failure.is_from_earlier_call()
}

/// Draws the end of a wait that begins at `from`.
fn at_most<S>(longest: Duration, layer: &Shared<S>, call: &RetryState, from: Instant) -> Instant {
    let range = Duration::ZERO..=longest.min(spare_time(call, from));
    time::after(from, layer.rng.duration(range)).unwrap_or(from)
}

/// Returns half of the time that is left at `from`. The other half is kept for the attempt.
fn spare_time(call: &RetryState, from: Instant) -> Duration {
    let left = call.end().map(|end| end.saturating_duration_since(from));
    left.map_or(Duration::MAX, |left| super::backoff::part(left, 2))
}
