//! Random schedules that compare the circuit with a simple model. A failure prints its seed, and
//! `MAINSTAY_SEED=<seed>` runs that schedule alone.

mod history;
mod model;
mod probes;

use std::num::NonZeroU32;
use std::time::Duration;

use crate::classify::{Failure, Pushback};
use crate::time::{self, Instant};
use crate::{Ratio, Rng};

use crate::breaker::circuit::Circuit;
use crate::breaker::hung_calls::Cancellation;
use crate::breaker::permit::Permit;
use crate::breaker::policy::Policy;
use crate::breaker::state::Transition;
use crate::breaker::{BreakerConfig, Cancelled, OnPushback, Rule, State, Window};
use crate::test_util::short_or;

use model::{Call, Mode, Model};

const SCHEDULES: u64 = 10_000;
const STEPS: u64 = 80;
const SECOND: Duration = Duration::from_secs(1);

struct Schedule {
    rng: Rng,
    now: Instant,
    circuit: Circuit,
    model: Model,
    calls: Vec<(Permit, Call)>,
    next_id: u64,
}

/// Prints the seed if a schedule panics.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with MAINSTAY_SEED={}", self.0);
        }
    }
}

#[test]
fn random_schedules_match_the_model() {
    let only = std::env::var("MAINSTAY_SEED").ok();
    let only = only.map(|seed| seed.parse::<u64>().expect("a number"));
    let schedules = short_or(500, SCHEDULES);
    let seeds = only.map_or(0..schedules, |seed| seed..seed + 1);
    let mut in_outage = 0;
    let mut extra_probes = 0;
    let mut states = std::collections::HashMap::<State, u64>::new();
    for seed in seeds {
        let named = Seed(seed);
        let mut schedule = Schedule::new(Rng::seeded(seed));
        for _ in 0..STEPS {
            schedule.step();
            *states.entry(schedule.model.state()).or_default() += 1;
            in_outage += u64::from(
                schedule
                    .model
                    .probing
                    .is_some_and(|it| it.outage_since.is_some()),
            );
        }
        schedule.check_that_a_call_is_admitted_eventually();
        extra_probes += schedule.model.extra_probes;
        drop(named);
    }
    if only.is_none() {
        // The schedules must reach every state often.
        assert!(
            State::ALL.iter().all(|state| states[state] > schedules),
            "{states:?}"
        );
        assert!(in_outage > schedules, "{in_outage}");
        assert!(extra_probes > schedules / 50, "{extra_probes}");
    }
}

impl Schedule {
    fn new(rng: Rng) -> Self {
        let now = time::now();
        let config = random_config(&rng);
        Self {
            now,
            circuit: Circuit::new("model".into(), config.clone(), now).unwrap(),
            model: Model::new(config),
            calls: Vec::new(),
            next_id: 0,
            rng,
        }
    }

    fn below(&self, end: u64) -> u64 {
        self.rng.bits() % end
    }

    fn step(&mut self) {
        match self.below(100) {
            0..3 => self.sweep(),
            3..45 => self.admit(),
            45..72 => self.record(),
            72..78 => self.cancel(),
            78..81 => self.release(),
            81..95 => self.advance_randomly(),
            95 => self.control(Policy::force_open, Model::force_open),
            96 => self.control(Policy::disable, Model::disable),
            97 => self.control(Policy::reset, Model::reset),
            98 => {
                let (time, now) = (random_duration(&self.rng), self.now);
                self.control(
                    |policy| policy.open_for(time, now),
                    |model| model.open_for(time),
                );
            }
            _ => {
                let config = random_config(&self.rng);
                self.circuit.reconfigure(config.clone());
                self.model.reconfigure(config);
            }
        }
        self.compare();
    }

    fn admit(&mut self) {
        self.next_id += 1;
        let peeked = self.circuit.check(|| self.now);
        let admission = self.circuit.admit(self.now);
        let ramps = matches!(self.model.mode, Mode::Closed(Some(_)));
        self.model.circuit_state = self.circuit.state();
        let expected = self.model.admit(self.next_id);
        assert_eq!(admission.is_ok(), expected.is_some());
        // `check` predicts the admission, except for the share that a ramp rejects.
        assert!(ramps || peeked.is_ok() == admission.is_ok());
        if admission.is_err() {
            self.circuit.record_rejection(|| self.now);
            self.model.count_rejection();
        }
        match (admission, expected, &self.model.mode) {
            (Ok(permit), Some(call), _) => self.calls.push((permit, call)),
            (Err(rejected), _, Mode::Open(until)) => {
                let left = (*until != u128::MAX).then(|| *until - self.model.now);
                assert_eq!(rejected.retry_after.map(|left| left.as_nanos()), left);
            }
            _ => {}
        }
    }

    /// Pauses, and then makes calls that fail at once. The other steps rarely reach an extra probe.
    fn sweep(&mut self) {
        self.advance(Duration::from_millis(self.below(6_000)));
        for _ in 0..self.below(12) {
            self.advance(Duration::from_millis(10));
            let before = self.calls.len();
            self.admit();
            if let Some((permit, call)) = self.calls.split_off(before).pop() {
                self.finish(&permit, call, Some(Pushback::None));
            }
        }
    }

    fn take(&mut self) -> Option<(Permit, Call)> {
        if self.calls.is_empty() {
            return None;
        }
        let index = usize::try_from(self.below(self.calls.len() as u64)).unwrap();
        Some(self.calls.swap_remove(index))
    }

    fn record(&mut self) {
        let Some((permit, call)) = self.take() else {
            return;
        };
        let retry_after = random_duration(&self.rng);
        let failed = match self.below(20) {
            0..8 => None,
            8 => Some(Pushback::After(retry_after)),
            9 => Some(Pushback::Never),
            _ => Some(Pushback::None),
        };
        self.finish(&permit, call, failed);
    }

    fn finish(&mut self, permit: &Permit, call: Call, failed: Option<Pushback>) {
        let failure = failed.map(|pushback| Failure::transient().with_pushback(pushback));
        self.circuit.record(permit, failure, self.now);
        self.model.circuit_state = self.circuit.state();
        self.model.record(call, failed);
    }

    fn cancel(&mut self) {
        if let Some((permit, call)) = self.take() {
            self.circuit
                .cancel(&permit, Cancellation::Dropped, Duration::MAX, self.now);
            self.model.circuit_state = self.circuit.state();
            self.model.cancel(call);
        }
    }

    fn release(&mut self) {
        if let Some((permit, call)) = self.take() {
            self.circuit.release(&permit, self.now);
            self.model.release(call);
        }
    }

    fn advance_randomly(&mut self) {
        let wait = match self.below(6) {
            0 => Duration::from_nanos(self.below(1_000)),
            1 => Duration::from_nanos(self.below(1_000_000_000)),
            2..5 => Duration::from_nanos(self.below(20_000_000_000)),
            _ => SECOND * u32::try_from(self.below(86_400 * 30)).unwrap(),
        };
        self.advance(wait);
    }

    fn advance(&mut self, wait: Duration) {
        self.now += wait;
        self.model.now += wait.as_nanos();
    }

    fn control(
        &mut self,
        real: impl FnOnce(&mut Policy) -> Transition,
        model: impl FnOnce(&mut Model),
    ) {
        self.circuit.control(real);
        model(&mut self.model);
    }

    fn compare(&mut self) {
        if self.below(4) == 0 {
            let snapshot = self.circuit.snapshot(self.now);
            self.model.expire();
            let ((calls, failures, slow), consecutive_failures) = self.model.snapshot_stats();
            assert_eq!(
                (snapshot.calls(), snapshot.failures(), snapshot.slow()),
                (calls, failures, slow)
            );
            assert_eq!(snapshot.failed_probations(), self.model.failed_half_opens);
            assert_eq!(snapshot.consecutive_failures(), consecutive_failures);
            assert_eq!(snapshot.stale(), self.model.stale);
            if let Mode::HalfOpen(half_open) = &self.model.mode {
                assert_eq!(snapshot.probes_in_flight(), half_open.running.len());
            }
        }
        assert_eq!(self.circuit.state(), self.model.state());
        // Each transition has its own epoch and is reported once (B1).
        let reported = self.circuit.reports.reported.lock().len();
        assert_eq!(reported as u64, self.model.epoch);
    }

    /// Checks B4: a call is admitted after a bounded time, even if all calls in flight hang.
    fn check_that_a_call_is_admitted_eventually(&mut self) {
        let config = self.model.config.clone();
        let waits = [*config.probe_lease, config.pushback_max()];
        let never = match &self.model.mode {
            Mode::Forced => true,
            Mode::Open(until) => *until > self.model.now + SECOND.as_nanos() * 1_000_000_000,
            Mode::HalfOpen(_) | Mode::Closed(_) | Mode::Disabled => false,
        };
        if never || waits.contains(&Duration::MAX) {
            return;
        }
        self.advance(SECOND * 1_000_000_000);
        let before = self.calls.len();
        self.admit();
        // Only a ramp without an end may reject its share.
        let ramps = matches!(self.model.mode, Mode::Closed(Some(_)));
        assert!(
            ramps || self.calls.len() > before,
            "no call is admitted any more"
        );
    }
}

fn random_duration(rng: &Rng) -> Duration {
    match rng.bits() % 8 {
        0 => Duration::from_nanos(1),
        1 => Duration::from_millis(1),
        2 => Duration::MAX,
        3 => SECOND * 100_000_000,
        _ => Duration::from_millis(1 + rng.bits() % 20_000),
    }
}

fn random_config(rng: &Rng) -> BreakerConfig {
    let below = |end: u64| rng.bits() % end;
    let small = |end: u64| u8::try_from(below(end)).unwrap();
    let ratio = |most| Ratio::percent(1 + small(most)).unwrap();
    if below(3) == 0 {
        // The defaults, except that a short schedule reaches `min_calls`.
        let default = BreakerConfig::default().min_calls(1 + u32::from(small(3)));
        let default = default.forget_failures(true);
        return default.jitter(Ratio::ZERO).overdue_factor(0);
    }
    let window = if below(2) == 0 {
        Window::Count {
            calls: 5 + u32::try_from(below(20)).unwrap(),
        }
    } else {
        Window::Time {
            length: random_duration(rng).max(Duration::from_millis(1)),
            buckets: 1 + small(120),
        }
    };
    let probes = 1 + small(6);
    let (one, other) = (random_duration(rng), random_duration(rng));
    let limit = NonZeroU32::new(1 + u32::try_from(below(6)).unwrap());
    let ramp = (below(3) == 0).then(|| random_duration(rng));
    let floor = Ratio::percent(small(101)).unwrap();
    let config = match below(4) {
        0 => BreakerConfig::default().failure_ratio(None),
        1 => BreakerConfig::default().failure_ratio(ratio(100)),
        2 => BreakerConfig::default()
            .failure_ratio(ratio(100))
            .rule(Rule::Ratio),
        _ => BreakerConfig::default()
            .failure_ratio(ratio(100))
            .rule(Rule::Outage),
    };
    config
        .forget_failures(below(2) == 0)
        .window(window)
        .min_calls(1 + u32::try_from(below(5)).unwrap())
        .slow_ratio((below(3) == 0).then(|| ratio(100)))
        .slow_duration(random_duration(rng))
        .consecutive_failures(limit.filter(|_| below(3) == 0))
        .open_base(one.min(other))
        .open_max(one.max(other))
        .jitter(Ratio::ZERO)
        .pushback([OnPushback::Trip, OnPushback::Extend, OnPushback::Ignore][usize::from(small(3))])
        .probes(probes)
        .probe_successes(1 + small(u64::from(probes)))
        .probe_lease(random_duration(rng))
        .ramp(ramp.filter(|ramp| *ramp != Duration::MAX || floor > Ratio::ZERO))
        .ramp_floor(floor)
        .overdue_factor(0)
        .cancelled(match below(3) {
            0 => Cancelled::Ignore,
            1 => Cancelled::Failure,
            _ => Cancelled::FailureAfter(random_duration(rng)),
        })
}
