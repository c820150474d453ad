//! A simple model of the breaker. It keeps every call, counts whole lists, and has no locks, shards
//! or packed words. The random schedules compare the circuit with it.

mod expiry;
mod extra_probe;
mod limits;

use std::time::Duration;

use crate::Pushback;
use crate::breaker::{BreakerConfig, Cancelled, OnPushback, State};

use super::history::History;
use super::probes::{HalfOpen, Probing, Ramp};

use extra_probe::ExtraProbes;

/// Nanoseconds since the start.
pub(super) type Time = u128;

const NEVER: Time = Time::MAX;

pub(super) struct Model {
    pub(super) config: BreakerConfig,
    pub(super) now: Time,
    pub(super) mode: Mode,
    pub(super) epoch: u64,
    pub(super) failed_half_opens: u32,
    pub(super) stale: u64,
    consecutive_failures: u32,
    /// The calls, failures, slow calls and consecutive failures that opened the circuit.
    opened_by: ((u64, u64, u64), u32),
    recorded: Vec<RecordedCall>,
    pub(super) probing: Option<Probing>,
    history: History,
    extra: ExtraProbes,
    /// The number of extra probes so far.
    pub(super) extra_probes: u64,
    in_flight: usize,
    /// The time at which the failed and slow calls so far expire.
    expiry: Option<Time>,
    /// The state of the real circuit after the current step. The model copies it only for decisions
    /// that depend on statistics that the model does not compute.
    pub(super) circuit_state: State,
}

#[derive(Clone, Copy)]
struct RecordedCall {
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
            failed_half_opens: 0,
            stale: 0,
            consecutive_failures: 0,
            opened_by: Default::default(),
            recorded: Vec::new(),
            probing: None,
            history: History::default(),
            extra: ExtraProbes::default(),
            extra_probes: 0,
            in_flight: 0,
            expiry: None,
            circuit_state: State::Closed,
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
    pub(super) fn snapshot_stats(&self) -> ((u64, u64, u64), u32) {
        match self.mode {
            Mode::Open(_) | Mode::HalfOpen(_) => self.opened_by,
            _ => (self.counts(), self.consecutive_failures),
        }
    }

    pub(super) fn expire(&mut self) {
        let (now, time_limit) = (self.now, *self.config.probe_lease);
        let Mode::HalfOpen(half_open) = &mut self.mode else {
            return;
        };
        let (expired, running): (Vec<_>, _) = half_open
            .running
            .iter()
            .partition(|it| later(it.started, time_limit) <= now);
        half_open.running = running;
        half_open.failures += expired.len();
        let has_failed = half_open.failures > half_open.allowed - half_open.needed;
        if let Some(last) = expired.last().filter(|_| has_failed) {
            self.reopen(later(last.started, time_limit), None);
        }
    }

    pub(super) fn admit(&mut self, id: u64) -> Option<Call> {
        self.expire();
        self.close_after_expiry();
        let now = self.now;
        let outage = self.outage_age().map(|age| self.history.min_idle_time(age));
        if let (Mode::HalfOpen(half_open), Some(_)) = (&self.mode, outage) {
            let third = half_open.running.get(2);
            let suggests_recovery = third.map_or(Some(false), |it| {
                self.history.suggests_recovery(now - it.started)
            });
            if suggests_recovery.unwrap_or(self.circuit_state == State::Closed) {
                self.history.streak.clear();
                self.close(self.now);
            }
        }
        let is_extra_due = self.is_extra_probe_due();
        let is_early = matches!(self.mode, Mode::Open(until) if until > now);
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
            Mode::Open(_) if is_early && !is_extra_due => return None,
            &mut Mode::Open(due) => {
                let hang_after = self.open_duration(None);
                self.enter(Mode::HalfOpen(HalfOpen {
                    due,
                    unlimited_until: 0,
                    open_until: due,
                    hang_after,
                    allowed: usize::from(*self.config.probes),
                    needed: usize::from(*self.config.probe_successes),
                    running: Vec::new(),
                    successes: 0,
                    failures: 0,
                }));
            }
        }
        let probe = matches!(self.mode, Mode::HalfOpen(_));
        if let Mode::HalfOpen(half_open) = &mut self.mode {
            let is_ordinary = !is_early && half_open.find_slot(outage, now);
            if !is_ordinary && !is_extra_due {
                return None;
            }
            half_open.begin(id, *self.config.probe_lease, now);
            self.count_probe(is_ordinary);
        }
        self.in_flight += usize::from(!probe);
        Some(Call {
            id,
            epoch: self.epoch,
            probe,
            started: now,
        })
    }

    /// Records the result of a call; `None` is a success.
    pub(super) fn record(&mut self, call: Call, failed: Option<Pushback>) {
        let took = self.now - call.started;
        let slow = self.config.slow_ratio.is_some()
            && self.config.slow_duration != Duration::MAX
            && took >= self.config.slow_duration.as_nanos();
        let retry_after = match failed {
            Some(Pushback::After(retry_after)) => Some(retry_after.min(self.config.pushback_max())),
            _ => None,
        };
        let trips = retry_after.is_some_and(|retry_after| !retry_after.is_zero())
            && *self.config.pushback == OnPushback::Trip;
        if call.probe {
            if failed.is_some() && self.probing.is_some_and(|it| it.since <= call.epoch) {
                self.history.fail(call.started, self.now, self.in_flight);
            }
            if (failed.is_some() || slow) && self.probing.is_some_and(|it| it.since <= call.epoch) {
                self.extend_expiry(call);
            }
            self.expire();
            return self.record_probe(call, failed.is_none() && !slow, retry_after, trips);
        }
        if call.epoch != self.epoch {
            if failed.is_none()
                && self.outage_age().is_some()
                && call.started >= self.history.began()
            {
                return self.recover(call);
            }
            self.stale += 1;
            return;
        }
        self.in_flight -= 1;
        self.history.has_unread_success |= failed.is_none();
        if (failed.is_some() || slow) && matches!(self.mode, Mode::Closed(_)) {
            self.history.read_shards();
            self.forget_expired(call);
            self.extend_expiry(call);
        }
        if failed.is_none() {
            self.history.succeed(took);
            self.history.latest_success = self.history.latest_success.max(call.started);
        } else if matches!(self.mode, Mode::Closed(_)) {
            self.history.fail(call.started, self.now, self.in_flight);
        }
        if self.config.failure_ratio.is_some() || self.config.slow_ratio.is_some() {
            self.recorded.push(RecordedCall {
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
            self.evaluate(retry_after, trips);
        }
    }

    fn evaluate(&mut self, retry_after: Option<Duration>, trips: bool) {
        let stats = (self.counts(), self.consecutive_failures);
        let time = if trips {
            self.begin_probing(false);
            retry_after.unwrap_or_default()
        } else if let Some(is_outage) = self.exceeded_limit() {
            self.begin_probing(is_outage);
            self.start_countdown_if_due();
            self.open_duration(retry_after)
        } else {
            return;
        };
        self.open(self.now, time);
        self.record_opening_failure(retry_after);
        self.opened_by = stats;
    }

    fn record_probe(
        &mut self,
        call: Call,
        is_success: bool,
        retry_after: Option<Duration>,
        trips: bool,
    ) {
        let current = match &mut self.mode {
            Mode::HalfOpen(half_open) => Some(half_open),
            _ => None,
        };
        let successes = current.as_ref().map_or(0, |it| it.successes);
        let Some(half_open) = current.filter(|_| call.epoch == self.epoch) else {
            if self.obeys_late_wait(call, retry_after) {
                return self.reopen(self.now, retry_after);
            }
            let is_in_time = later(call.started, *self.config.probe_lease) > self.now;
            let probing = self.probing.as_mut().filter(|it| it.since <= call.epoch);
            let Some(probing) = probing.filter(|_| is_success && is_in_time) else {
                self.stale += 1;
                return;
            };
            probing.late_successes += 1;
            if probing.late_successes + successes >= usize::from(*self.config.probe_successes) {
                self.recover(call);
            }
            return;
        };
        let Some(index) = half_open.running.iter().position(|it| it.id == call.id) else {
            self.stale += 1;
            return;
        };
        half_open.running.remove(index);
        half_open.successes += usize::from(is_success);
        half_open.failures += usize::from(!is_success);
        if half_open.successes == half_open.needed {
            self.recover(call);
        } else if trips || half_open.failures > half_open.allowed - half_open.needed {
            self.reopen(self.now, retry_after);
        }
    }

    pub(super) fn release(&mut self, call: Call) {
        if call.probe {
            self.expire();
        }
        self.in_flight -= usize::from(!call.probe && call.epoch == self.epoch);
        if let Mode::HalfOpen(half_open) = &mut self.mode {
            half_open.running.retain(|it| it.id != call.id);
        }
    }

    pub(super) fn cancel(&mut self, call: Call) {
        self.history.read_shards();
        let age = self.now - call.started;
        let fails = match self.config.cancelled {
            Cancelled::Ignore => false,
            Cancelled::Failure => true,
            Cancelled::FailureAfter(bound) => bound != Duration::MAX && age >= bound.as_nanos(),
        };
        if fails {
            self.record(call, Some(Pushback::None));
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
        self.failed_half_opens = 0;
        self.expiry = None;
        self.history.streak.clear();
        self.extra = ExtraProbes::default();
        self.enter(Mode::Closed(None));
    }

    pub(super) fn open_for(&mut self, time: Duration) {
        self.extra.is_wait_set = true;
        self.begin_probing(false);
        self.expiry = None;
        self.open(self.now, time);
    }

    pub(super) fn reconfigure(&mut self, config: BreakerConfig) {
        let shape = |config: &BreakerConfig| {
            let used = config.failure_ratio.is_some() || config.slow_ratio.is_some();
            used.then_some(config.window)
        };
        if shape(&config) != shape(&self.config) {
            self.recorded.clear();
        }
        if config.consecutive_failures.is_none() {
            self.consecutive_failures = 0;
        }
        self.config = config;
    }

    /// Returns the age of the outage, if the rules for closing early apply.
    fn outage_age(&self) -> Option<Time> {
        let since = self.probing?.outage_since?;
        self.closes_early().then_some(self.now - since)
    }

    fn begin_probing(&mut self, is_outage: bool) {
        self.probing = Some(Probing {
            since: self.epoch + 1,
            late_successes: 0,
            outage_since: is_outage.then_some(self.now),
        });
    }

    fn recover(&mut self, call: Call) {
        self.history.succeed(self.now - call.started);
        self.close(self.now);
    }

    fn close(&mut self, at: Time) {
        self.failed_half_opens = 0;
        self.expiry = None;
        if self.extra.is_latest_ordinary {
            self.extra = ExtraProbes::default();
        }
        self.extra.rejections = None;
        let floor = self.config.ramp_floor;
        let ramp = self.config.ramp.map(|length| Ramp {
            from: at,
            length: length.as_nanos(),
            floor,
            credit: u128::from(1_000_000 - floor.millionths()),
        });
        self.enter(Mode::Closed(ramp));
    }

    fn reopen(&mut self, at: Time, retry_after: Option<Duration>) {
        self.failed_half_opens += 1;
        self.record_opening_failure(retry_after);
        if let Mode::HalfOpen(HalfOpen { open_until, .. }) = self.mode
            && at < open_until
            && self.failed_half_opens == 1
            && !self.extra.is_wait_set
        {
            let rest = Duration::from_nanos((open_until - at).try_into().unwrap());
            return self.open(at, rest);
        }
        let backoff = self.open_duration(retry_after);
        let trips = *self.config.pushback == OnPushback::Trip;
        let time = backoff.max(retry_after.filter(|_| trips).unwrap_or_default());
        if trips && retry_after.is_some_and(|wait| !wait.is_zero()) {
            self.begin_probing(false);
        }
        self.open(at, time);
    }

    /// Returns the open duration without jitter, which has tests of its own.
    fn open_duration(&self, retry_after: Option<Duration>) -> Duration {
        let mut time = *self.config.open_base;
        for _ in 0..self.failed_half_opens {
            time = time.saturating_mul(2);
        }
        time = time.min(self.config.backoff_max());
        match retry_after {
            Some(retry_after) if *self.config.pushback == OnPushback::Extend => {
                if let Some(lasted) = self.outage_age().filter(|_| self.config.open_max.is_none()) {
                    let hundredth = Duration::from_nanos((lasted / 100).try_into().unwrap());
                    return time.max(retry_after.min(hundredth.max(Duration::from_secs(1))));
                }
                time.max(retry_after)
            }
            _ => time,
        }
    }

    fn enter(&mut self, mode: Mode) {
        if !matches!(self.mode, Mode::Open(_) | Mode::HalfOpen(_)) {
            self.opened_by = Default::default();
        }
        if !matches!(mode, Mode::Open(_) | Mode::HalfOpen(_)) {
            self.probing = None;
        }
        self.in_flight = 0;
        self.mode = mode;
        self.epoch += 1;
        self.recorded.clear();
        self.consecutive_failures = 0;
    }
}

pub(super) fn later(from: Time, wait: Duration) -> Time {
    if wait == Duration::MAX {
        return NEVER;
    }
    from + wait.as_nanos()
}
