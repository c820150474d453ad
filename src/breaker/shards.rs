//! The part of a circuit that every call uses, sharded by thread.
//!
//! A healthy call locks only its thread's shard, so threads do not wait for each other. Each shard
//! has a copy of the circuit's phase and settings, and records calls.

use std::sync::Arc;

use crate::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use crate::sync::{Lock, MutexGuard, Sharded};
use crate::time::{self, Instant};

use super::config::{BreakerConfig, CONSECUTIVE_FAILURES_MAX};
use super::hung_calls::{InFlight, Period};
use super::opening::CallStats;
use super::permit::{Permit, Role};
use super::policy::outage::Activity;
use super::state::{Epoch, Phase, Rejected};
use super::window::{CountWindow, Counts, Sample, TimeWindow, Window};

/// Only the holder of the policy's lock changes the phase, the settings or the period, and always
/// in all shards at once.
#[derive(Debug)]
pub(super) struct Shards {
    by_thread: Sharded<Lock<Shard>>,
    /// True if the phase admits every call, so that `poll_ready` needs no lock.
    ///
    /// Ordering: Relaxed throughout. It changes only while all shards are locked, so a call that
    /// has seen the change finds the new phase in its shard. Waiting tasks are notified after that.
    admits_all: AtomicBool,
    /// The number of failures since the last success. Changed only under the lock of a shard.
    ///
    /// Ordering: Relaxed throughout. The locks order the changes before and after a reset.
    consecutive_failures: AtomicU32,
    /// The windows and the permits count nanoseconds from here.
    origin: Instant,
}

#[derive(Debug)]
struct Shard {
    phase: Phase,
    config: BreakerConfig,
    window: ShardWindow,
    in_flight: InFlight,
    activity: Activity,
    /// The calls that the circuit has rejected so far.
    rejected: u64,
}

#[derive(Clone, Debug)]
enum ShardWindow {
    /// No ratio is configured, so no calls are kept.
    Off,
    /// The calls of this shard.
    Time(TimeWindow),
    /// The calls of all shards, because their order matters.
    Count(Arc<Lock<CountWindow>>),
}

impl Shards {
    pub(super) fn new(config: &BreakerConfig, phase: Phase, now: Instant) -> Self {
        let window = ShardWindow::new(config.used_window());
        let shard = || Shard {
            phase,
            config: config.clone(),
            window: window.clone(),
            in_flight: InFlight::default(),
            activity: Activity::default(),
            rejected: 0,
        };
        Self {
            by_thread: Sharded::new(|| Lock::new(shard())),
            admits_all: AtomicBool::new(phase.admits_all()),
            consecutive_failures: AtomicU32::new(0),
            origin: now,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.by_thread.mine().lock().phase
    }

    /// Returns true if the phase admits every call. Takes no lock.
    #[inline]
    pub(super) fn admits_all(&self) -> bool {
        self.admits_all.load(Ordering::Relaxed)
    }

    /// Counts a rejected call, and returns the current epoch.
    pub(super) fn count_rejection(&self) -> Epoch {
        let mut shard = self.by_thread.mine().lock();
        shard.rejected = shard.rejected.saturating_add(1);
        shard.phase.epoch
    }

    /// Returns the number of calls that were rejected so far.
    pub(super) fn rejected(&self) -> u64 {
        let each = self.by_thread.iter().map(|shard| shard.lock().rejected);
        each.fold(0, u64::saturating_add)
    }

    /// Admits or rejects a call. Returns `None` if the policy must decide.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "avoids a copy of the permit")]
    pub(super) fn admit(&self, now: Instant) -> Option<Result<Permit, Rejected>> {
        let nanos = self.nanos(now);
        let mut shard = self.by_thread.mine().lock();
        match shard.phase.check(|| now)? {
            Ok(()) if shard.is_period_over(nanos) => None,
            Ok(()) => {
                let role = Role::Call(shard.begin());
                Some(Ok(Permit::new(shard.phase.epoch, role, nanos)))
            }
            Err(rejected) => Some(Err(rejected)),
        }
    }

    /// Records that a call of `epoch` began. Returns `None` if the call is not tracked as in
    /// flight.
    pub(super) fn begin(&self, epoch: Epoch) -> Option<Period> {
        let mut shard = self.by_thread.mine().lock();
        if shard.phase.epoch == epoch {
            shard.begin()
        } else {
            None
        }
    }

    /// Records that a call has its response, and can no longer become slow.
    pub(super) fn record_response(&self, epoch: Epoch, period: Period) {
        let mut shard = self.by_thread.mine().lock();
        if shard.phase.epoch == epoch {
            shard.in_flight.end(period);
        }
    }

    /// Ends a call without a result.
    pub(super) fn release(&self, permit: &Permit) {
        let mut shard = self.by_thread.mine().lock();
        if shard.phase.epoch == permit.epoch {
            shard.end(permit.role);
        }
    }

    /// Records the result of a call. Returns `None` if the phase has changed since the call was
    /// admitted.
    pub(super) fn record(&self, permit: &Permit, failed: bool, now: Instant) -> Option<Sample> {
        let nanos = self.nanos(now);
        let took = permit.age(nanos);
        let mut shard = self.by_thread.mine().lock();
        if shard.phase.epoch != permit.epoch {
            return None;
        }
        let sample = Sample {
            failed,
            slow: shard.config.is_slow(took),
        };
        shard.end(permit.role);
        if !failed {
            let activity = &mut shard.activity;
            activity.successes = activity.successes.saturating_add(1);
            activity.took = activity.took.saturating_add(time::nanos(took));
            activity.latest_success = activity.latest_success.max(permit.began(nanos));
        }
        if shard.config.consecutive_failures.is_some() {
            self.count_consecutive(failed);
        }
        match &mut shard.window {
            ShardWindow::Off => {}
            ShardWindow::Time(window) => window.record(nanos, sample),
            ShardWindow::Count(window) => window.lock().record(sample),
        }
        Some(sample)
    }

    fn count_consecutive(&self, failed: bool) {
        let count = &self.consecutive_failures;
        if failed {
            let next = |count: u32| Some(count.saturating_add(1).min(CONSECUTIVE_FAILURES_MAX));
            let _ = count.try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        } else if count.load(Ordering::Relaxed) != 0 {
            // Healthy calls only read, so threads do not contend for the cache line.
            count.store(0, Ordering::Relaxed);
        }
    }

    /// Forgets the failed and slow calls before the `newest` call. A time-based window is not
    /// changed, because its calls leave it anyway.
    pub(super) fn forget_failed_and_slow(&self, newest: Option<Sample>) {
        let shard = self.by_thread.mine().lock();
        if let ShardWindow::Count(window) = &shard.window {
            window.lock().forget_failed_and_slow(newest);
        }
        let kept = newest.is_some_and(|sample| sample.failed);
        let count = &self.consecutive_failures;
        let _ = count.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| {
            Some(count.min(kept.into()))
        });
    }

    /// Returns the statistics of ended calls.
    pub(super) fn stats(&self, now: Instant) -> CallStats {
        CallStats {
            counts: self.counts(self.nanos(now)),
            consecutive_failures: self.consecutive_failures.load(Ordering::Relaxed),
        }
    }

    fn counts(&self, now: u64) -> Counts {
        let mut counts = Counts::default();
        for shard in self.by_thread.iter() {
            match &mut shard.lock().window {
                ShardWindow::Off => {}
                ShardWindow::Time(window) => counts.merge(window.counts(now)),
                // All shards share this window.
                ShardWindow::Count(window) => return window.lock().counts(),
            }
        }
        counts
    }

    /// Returns the number of calls in flight that are already slow.
    pub(super) fn slow_in_flight(&self) -> u64 {
        let slow = self
            .by_thread
            .iter()
            .map(|shard| shard.lock().in_flight.slow());
        u64::try_from(slow.fold(0, i64::saturating_add)).unwrap_or(0)
    }

    /// Returns the counts of calls of all shards, and resets them.
    pub(super) fn take_activity(&self) -> Activity {
        let mut sum = Activity::default();
        for shard in self.by_thread.iter() {
            sum.take_from(&mut shard.lock().activity);
        }
        sum
    }

    /// Begins the next period if the current one is over. Returns true if it did.
    pub(super) fn next_period(&self, now: Instant) -> bool {
        let now = self.nanos(now);
        let mut shards = self.lock_all();
        if !shards.iter().all(|shard| shard.is_period_over(now)) {
            return false;
        }
        for shard in &mut shards {
            let length = shard.config.slow_duration;
            shard.in_flight.next_period(now, length);
        }
        true
    }

    /// Publishes the phase. A new epoch clears all counts, and only its calls are recorded.
    pub(super) fn set_phase(&self, phase: Phase) {
        let old = self.phase();
        if old == phase {
            return;
        }
        let mut shards = self.lock_all();
        self.admits_all.store(phase.admits_all(), Ordering::Relaxed);
        for shard in &mut shards {
            shard.phase = phase;
            if old.epoch != phase.epoch {
                shard.clear();
            }
        }
        if old.epoch != phase.epoch {
            self.consecutive_failures.store(0, Ordering::Relaxed);
        }
    }

    /// Replaces the settings. The window is cleared if its own settings changed.
    pub(super) fn set_config(&self, config: &BreakerConfig) {
        let window = ShardWindow::new(config.used_window());
        for shard in &mut self.lock_all() {
            let old = std::mem::replace(&mut shard.config, config.clone());
            if old.used_window() != config.used_window() {
                shard.window = window.clone();
            }
            if old.consecutive_failures.is_some() != config.consecutive_failures.is_some() {
                self.consecutive_failures.store(0, Ordering::Relaxed);
            }
        }
    }

    /// Locks all shards at once, so that no call sees a partial change.
    fn lock_all(&self) -> Vec<MutexGuard<'_, Shard>> {
        self.by_thread.iter().map(Lock::lock).collect()
    }

    /// Converts an instant to nanoseconds since the origin.
    #[inline]
    pub(super) fn nanos(&self, at: Instant) -> u64 {
        time::nanos(at.saturating_duration_since(self.origin))
    }
}

impl ShardWindow {
    /// Returns an empty window. Its clones are for the other shards.
    fn new(window: Option<Window>) -> Self {
        match window {
            None => Self::Off,
            Some(Window::Time { length, buckets }) => Self::Time(TimeWindow::new(length, buckets)),
            Some(Window::Count { calls }) => {
                Self::Count(Arc::new(Lock::new(CountWindow::new(calls))))
            }
        }
    }
}

impl Shard {
    /// Returns true if calls in flight are tracked and the next period is due.
    #[inline]
    fn is_period_over(&self, now: u64) -> bool {
        self.config.tracks_in_flight() && self.in_flight.is_period_over(now)
    }

    #[inline]
    fn begin(&mut self) -> Option<Period> {
        self.activity.began = self.activity.began.wrapping_add(1);
        self.activity.in_flight = self.activity.in_flight.wrapping_add(1);
        let is_tracked = self.config.tracks_in_flight();
        is_tracked.then(|| self.in_flight.begin())
    }

    #[inline]
    fn end(&mut self, role: Role) {
        self.activity.in_flight = self.activity.in_flight.wrapping_sub(1);
        if let Role::Call(Some(period)) = role {
            self.in_flight.end(period);
        }
    }

    fn clear(&mut self) {
        self.activity.in_flight = 0;
        self.in_flight.clear();
        match &mut self.window {
            ShardWindow::Off => {}
            ShardWindow::Time(window) => window.clear(),
            ShardWindow::Count(window) => window.lock().clear(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use crate::breaker::state::Mode;

    use super::*;

    const FIRST: Epoch = Epoch::FIRST;

    fn closed(epoch: Epoch) -> Phase {
        let mode = Mode::Closed;
        Phase { epoch, mode }
    }

    fn shards() -> Shards {
        let config = BreakerConfig::default().consecutive_failures(NonZeroU32::new(5));
        Shards::new(&config, closed(FIRST), time::now())
    }

    /// Records a call and returns the number of consecutive failures.
    fn record(shards: &Shards, epoch: Epoch, failed: bool) -> u32 {
        let permit = Permit::new(epoch, Role::Call(None), 0);
        shards.record(&permit, failed, shards.origin);
        shards.stats(shards.origin).consecutive_failures
    }

    #[test]
    fn success_resets_failure_streak_and_other_epochs_are_ignored() {
        let (shards, second) = (shards(), FIRST.next());
        record(&shards, FIRST, true);
        assert_eq!(record(&shards, FIRST, true), 2);
        assert_eq!(record(&shards, second, true), 2);
        assert_eq!(record(&shards, second, false), 2);
        assert_eq!(record(&shards, FIRST, false), 0);
        record(&shards, FIRST, true);
        shards.set_phase(closed(second));
        assert_eq!(record(&shards, FIRST, true), 0);
    }

    #[test]
    fn count_of_consecutive_failures_stops_at_its_maximum() {
        let shards = Shards {
            consecutive_failures: AtomicU32::new(CONSECUTIVE_FAILURES_MAX - 1),
            ..shards()
        };
        record(&shards, FIRST, true);
        assert_eq!(record(&shards, FIRST, true), CONSECUTIVE_FAILURES_MAX);
        assert_eq!(record(&shards, FIRST, false), 0);
    }
}
