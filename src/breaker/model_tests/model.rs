//! A simple model of the breaker. It keeps every call, counts whole lists, and has no locks, shards
//! or packed words. The random schedules compare the circuit with it.

use std::time::Duration;

use crate::breaker::{BreakerConfig, Cancelled, OnPushback, State, Window};
use crate::{Pushback, Ratio};

use super::probes::{HalfOpen, Late, Ramp};

/// Nanoseconds since the start.
pub(super) type Time = u128;

const NEVER: Time = Time::MAX;

pub(super) struct Model {
    pub(super) config: BreakerConfig,
    pub(super) now: Time,
    pub(super) mode: Mode,
    pub(super) epoch: u64,
    pub(super) failed_probations: u32,
    pub(super) stale: u64,
    consecutive_failures: u32,
    /// The calls, failures, slow calls and consecutive failures that opened the circuit.
    opened_by: ((u64, u64, u64), u32),
    kept: Vec<Kept>,
    late: Late,
}

#[derive(Clone, Copy)]
struct Kept {
    at: Time,
    failed: bool,
    slow: bool,
}

pub(super) enum Mode {
    Closed(Option<Ramp>),
    Open(Time),
    HalfOpen(HalfOpen),
    Forced,
    Disabled,
}

/// An admitted call.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) id: u64,
    epoch: u64,
    probe: bool,
    started: Time,
}

impl Model {
    pub(super) fn new(config: BreakerConfig) -> Self {
        Self {
            config,
            now: 0,
            mode: Mode::Closed(None),
            epoch: 0,
            failed_probations: 0,
            stale: 0,
            consecutive_failures: 0,
            opened_by: Default::default(),
            kept: Vec::new(),
            late: Late::default(),
        }
    }

    pub(super) fn state(&self) -> State {
        match self.mode {
            Mode::Closed(_) => State::Closed,
            Mode::Open(_) => State::Open,
            Mode::HalfOpen(_) => State::HalfOpen,
            Mode::Forced => State::ForcedOpen,
            Mode::Disabled => State::Disabled,
        }
    }

    /// Returns the statistics of a snapshot: calls, failures and slow calls; consecutive failures.
    pub(super) fn shown(&self) -> ((u64, u64, u64), u32) {
        match self.mode {
            Mode::Open(_) | Mode::HalfOpen(_) => self.opened_by,
            _ => (self.counts(), self.consecutive_failures),
        }
    }

    /// Returns the number of calls, failures and slow calls in the window.
    fn counts(&self) -> (u64, u64, u64) {
        let recent: Vec<_> = match self.config.window {
            Window::Count { calls } => {
                let calls = calls as usize;
                self.kept.iter().rev().take(calls).collect()
            }
            Window::Time { length, buckets } => {
                let nanos = length.as_nanos().min(u128::from(u64::MAX));
                let width = nanos.div_ceil(u128::from(buckets));
                let fresh = |kept: &&Kept| kept.at / width + u128::from(buckets) > self.now / width;
                self.kept.iter().filter(fresh).collect()
            }
        };
        let count = |of: fn(&Kept) -> bool| recent.iter().filter(|kept| of(kept)).count() as u64;
        (
            count(|_| true),
            count(|kept| kept.failed),
            count(|kept| kept.slow),
        )
    }

    pub(super) fn expire(&mut self) {
        let now = self.now;
        let Mode::HalfOpen(half_open) = &mut self.mode else {
            return;
        };
        let expired: Vec<_> = half_open
            .live
            .iter()
            .filter(|(_, _, ends)| *ends <= now)
            .copied()
            .collect();
        half_open.live.retain(|(_, _, ends)| *ends > now);
        half_open.failures += expired.len();
        if half_open.failures > half_open.allowed - half_open.needed {
            let last = expired.iter().map(|(_, _, ends)| *ends).max();
            if let Some(last) = last {
                self.reopen(last, None);
            }
        }
    }

    pub(super) fn admit(&mut self, id: u64) -> Option<Call> {
        self.expire();
        let now = self.now;
        let mut probe = false;
        match &mut self.mode {
            Mode::Closed(None) | Mode::Disabled | Mode::HalfOpen(_) => {}
            Mode::Forced => return None,
            Mode::Closed(Some(ramp)) => {
                if now - ramp.from >= ramp.length {
                    self.mode = Mode::Closed(None);
                } else if !ramp.admit(now) {
                    return None;
                }
            }
            Mode::Open(until) if *until > now => return None,
            Mode::Open(_) => {
                let hang_after = self.open_duration(None);
                self.enter(Mode::HalfOpen(HalfOpen {
                    hang_after,
                    allowed: usize::from(*self.config.probes),
                    needed: usize::from(self.config.probe_successes),
                    live: Vec::new(),
                    successes: 0,
                    failures: 0,
                }));
            }
        }
        if let Mode::HalfOpen(half_open) = &mut self.mode {
            if half_open.taken(now) >= half_open.allowed {
                return None;
            }
            let ends = later(now, *self.config.probe_lease);
            half_open
                .live
                .push((id, later(now, half_open.hang_after), ends));
            probe = true;
        }
        Some(Call {
            id,
            epoch: self.epoch,
            probe,
            started: now,
        })
    }

    /// Records the result of a call; `None` is a success.
    pub(super) fn settle(&mut self, call: Call, failed: Option<Pushback>) {
        let took = self.now - call.started;
        let slow = self.config.slow_ratio.is_some()
            && self.config.slow_duration != Duration::MAX
            && took >= self.config.slow_duration.as_nanos();
        let retry_after = match failed {
            Some(Pushback::After(retry_after)) => Some(retry_after.min(self.config.pushback_max())),
            _ => None,
        };
        let trips = retry_after.is_some_and(|retry_after| !retry_after.is_zero())
            && self.config.pushback == OnPushback::Trip;
        if call.probe {
            self.expire();
            return self.settle_probe(call, failed.is_none() && !slow, retry_after, trips);
        }
        if call.epoch != self.epoch {
            self.stale += 1;
            return;
        }
        if self.config.failure_ratio.is_some() || self.config.slow_ratio.is_some() {
            self.kept.push(Kept {
                at: self.now,
                failed: failed.is_some(),
                slow,
            });
        }
        if self.config.consecutive_failures.is_some() {
            self.consecutive_failures = if failed.is_some() {
                self.consecutive_failures + 1
            } else {
                0
            };
        }
        if (failed.is_some() || slow) && matches!(self.mode, Mode::Closed(_)) {
            let stats = (self.counts(), self.consecutive_failures);
            if trips {
                self.enter(Mode::Open(later(self.now, retry_after.unwrap_or_default())));
                self.opened_by = stats;
            } else if self.exceeds_limits() {
                self.enter(Mode::Open(later(self.now, self.open_duration(retry_after))));
                self.opened_by = stats;
            }
        }
    }

    fn settle_probe(&mut self, call: Call, good: bool, retry_after: Option<Duration>, trips: bool) {
        let now = self.now;
        let epoch = self.epoch;
        if self.late.end(call.id, good, now) {
            let current = match &self.mode {
                Mode::HalfOpen(half_open) => half_open.successes,
                _ => 0,
            };
            if self.late.successes + current >= self.config.probe_successes.into() {
                self.close();
            }
            return;
        }
        let Mode::HalfOpen(half_open) = &mut self.mode else {
            self.stale += 1;
            return;
        };
        let index = half_open.live.iter().position(|(id, ..)| *id == call.id);
        let Some(index) = index.filter(|_| epoch == call.epoch) else {
            self.stale += 1;
            return;
        };
        half_open.live.remove(index);
        if good {
            half_open.successes += 1;
            if half_open.successes == half_open.needed {
                self.close();
            }
            return;
        }
        half_open.failures += 1;
        if trips || half_open.failures > half_open.allowed - half_open.needed {
            self.reopen(now, retry_after);
        }
    }

    pub(super) fn release(&mut self, call: Call) {
        if call.probe {
            self.expire();
        }
        if let Mode::HalfOpen(half_open) = &mut self.mode {
            half_open.live.retain(|(id, ..)| *id != call.id);
        }
    }

    pub(super) fn cancel(&mut self, call: Call) {
        let age = self.now - call.started;
        let fails = match self.config.cancelled {
            Cancelled::Ignore => false,
            Cancelled::Failure => true,
            Cancelled::FailureAfter(bound) => bound != Duration::MAX && age >= bound.as_nanos(),
        };
        if fails {
            self.settle(call, Some(Pushback::None));
        } else {
            self.release(call);
        }
    }

    pub(super) fn force_open(&mut self) {
        self.enter(Mode::Forced);
    }

    pub(super) fn disable(&mut self) {
        self.enter(Mode::Disabled);
    }

    pub(super) fn reset(&mut self) {
        self.failed_probations = 0;
        self.enter(Mode::Closed(None));
    }

    pub(super) fn open_for(&mut self, time: Duration) {
        self.enter(Mode::Open(later(self.now, time)));
    }

    pub(super) fn reconfigure(&mut self, config: BreakerConfig) {
        let shape = |config: &BreakerConfig| {
            let used = config.failure_ratio.is_some() || config.slow_ratio.is_some();
            used.then_some(config.window)
        };
        if shape(&config) != shape(&self.config) {
            self.kept.clear();
        }
        if config.consecutive_failures.is_none() {
            self.consecutive_failures = 0;
        }
        self.config = config;
    }

    fn exceeds_limits(&self) -> bool {
        let config = &self.config;
        if config
            .consecutive_failures
            .is_some_and(|limit| self.consecutive_failures >= limit.get())
        {
            return true;
        }
        let (calls, failures, slow) = self.counts();
        let over = |part: u64, ratio: Option<Ratio>| {
            ratio.is_some_and(|ratio| {
                u128::from(part) * 1_000_000 >= u128::from(calls) * u128::from(ratio.millionths())
            })
        };
        calls >= u64::from(*config.min_calls)
            && (over(failures, config.failure_ratio) || over(slow, config.slow_ratio))
    }

    fn close(&mut self) {
        self.failed_probations = 0;
        let floor = self.config.ramp_floor;
        let ramp = self.config.ramp.map(|length| Ramp {
            from: self.now,
            length: length.as_nanos(),
            floor,
            credit: u128::from(1_000_000 - floor.millionths()),
        });
        self.enter(Mode::Closed(ramp));
    }

    fn reopen(&mut self, at: Time, retry_after: Option<Duration>) {
        self.failed_probations += 1;
        let backoff = self.open_duration(retry_after);
        let trips = self.config.pushback == OnPushback::Trip;
        let time = backoff.max(retry_after.filter(|_| trips).unwrap_or_default());
        let mut late = std::mem::take(&mut self.late);
        if let Mode::HalfOpen(half_open) = &self.mode {
            late.live.extend(&half_open.live);
        }
        self.enter(Mode::Open(later(at, time)));
        if !(trips && retry_after.is_some_and(|wait| !wait.is_zero())) {
            self.late = late;
        }
    }

    /// Returns the open duration without jitter, which has tests of its own.
    fn open_duration(&self, retry_after: Option<Duration>) -> Duration {
        let mut time = *self.config.open_base;
        for _ in 0..self.failed_probations {
            time = time.saturating_mul(2);
        }
        time = time.min(self.config.backoff_max());
        match retry_after {
            Some(retry_after) if self.config.pushback == OnPushback::Extend => {
                time.max(retry_after)
            }
            _ => time,
        }
    }

    fn enter(&mut self, mode: Mode) {
        if !matches!(self.mode, Mode::Open(_) | Mode::HalfOpen(_)) {
            self.opened_by = Default::default();
        }
        if !matches!(mode, Mode::HalfOpen(_)) {
            self.late = Late::default();
        }
        self.mode = mode;
        self.epoch += 1;
        self.kept.clear();
        self.consecutive_failures = 0;
    }
}

fn later(from: Time, wait: Duration) -> Time {
    if wait == Duration::MAX {
        return NEVER;
    }
    from + wait.as_nanos()
}
