//! Tests of the policy, one behaviour per test.

use std::num::NonZeroU32;
use std::time::Duration;

use crate::Ratio;
use crate::time::{self, Instant};

use super::config::{BreakerConfig, OnPushback};
use super::half_open::{ProbeId, ProbeResult};
use super::open_duration::FailedOrSlow;
use super::opening::CallStats;
use super::policy::Policy;
use super::state::{AdmittedAs, Cause, Epoch, Mode, Opened, State, Transition};
use super::window::Counts;

const SECOND: Duration = Duration::from_secs(1);
const FAILED: FailedOrSlow = FailedOrSlow { retry_after: None };

fn with_retry_after(wait: Duration) -> FailedOrSlow {
    FailedOrSlow {
        retry_after: Some(wait),
    }
}

/// Returns settings with round numbers, so that the tests do not depend on the defaults.
fn config() -> BreakerConfig {
    BreakerConfig::default()
        .failure_ratio(Ratio::hundredths(50))
        .open_base(5 * SECOND)
        .open_max(300 * SECOND)
        .pushback(OnPushback::Trip)
        .probes(5)
        .probe_successes(3)
}

/// A policy without jitter, and the current time.
struct Fixture {
    policy: Policy,
    now: Instant,
}

impl Fixture {
    fn new(config: BreakerConfig) -> Self {
        Self {
            policy: Policy::new(config.jitter(Ratio::ZERO)),
            now: time::now(),
        }
    }

    fn epoch(&self) -> Epoch {
        self.policy.phase().epoch
    }

    fn evaluate(&mut self, failed_or_slow: FailedOrSlow, stats: Counts) -> Option<Transition> {
        let (epoch, now) = (self.epoch(), self.now);
        let stats = CallStats {
            counts: stats,
            consecutive_failures: 0,
        };
        self.policy.evaluate(epoch, failed_or_slow, stats, now, 0)
    }

    fn trip(&mut self) -> Opened {
        opened(self.evaluate(FAILED, counts(20, 10, 0)))
    }

    fn probe(&mut self) -> ProbeId {
        let (admission, _) = self.policy.admit(self.now);
        let Ok(AdmittedAs::Probe(probe)) = admission else {
            panic!("{admission:?}");
        };
        probe
    }

    fn open_until(&self) -> Option<Instant> {
        match self.policy.phase().mode {
            Mode::Open(until) => until,
            _ => None,
        }
    }

    fn record_probe(&mut self, failed_or_slow: Option<FailedOrSlow>) -> Option<Transition> {
        let probe = self.probe();
        let (epoch, now) = (self.epoch(), self.now);
        self.policy
            .record_probe(epoch, probe, failed_or_slow, Duration::ZERO, now, 0)
            .1
    }

    /// Ends the open duration and fails the probes.
    fn fail_probes(&mut self) -> Opened {
        self.now = self.open_until().expect("open for a limited time");
        self.record_probe(Some(FAILED));
        self.record_probe(Some(FAILED));
        opened(self.record_probe(Some(FAILED)))
    }
}

fn counts(calls: u64, failures: u64, slow: u64) -> Counts {
    Counts {
        calls,
        failures,
        slow,
    }
}

fn opened(transition: Option<Transition>) -> Opened {
    transition
        .and_then(|transition| transition.opened)
        .expect("the circuit opened")
}

#[test]
fn opens_only_at_min_calls_and_failure_ratio() {
    for (calls, failures, opens) in [
        (19, 19, false),
        (20, 9, false),
        (20, 10, true),
        (20, 20, true),
        (0, 0, false),
        (u64::MAX, u64::MAX / 2 + 1, true),
    ] {
        let mut fixture = Fixture::new(config());
        let transition = fixture.evaluate(FAILED, counts(calls, failures, 0));
        assert_eq!(transition.is_some(), opens, "{failures} of {calls}");
    }
}

#[test]
fn slow_calls_open_circuit_only_with_slow_ratio() {
    let all_slow = counts(20, 0, 20);
    let mut off = Fixture::new(config());
    assert_eq!(off.evaluate(FailedOrSlow::default(), all_slow), None);
    let mut on = Fixture::new(config().slow_ratio(Ratio::ONE));
    assert_eq!(
        on.evaluate(FailedOrSlow::default(), counts(20, 0, 19)),
        None
    );
    assert_eq!(
        opened(on.evaluate(FailedOrSlow::default(), all_slow)).cause,
        Cause::SlowRatio
    );
}

#[test]
fn consecutive_failures_open_circuit_below_min_calls() {
    let config = config().consecutive_failures(NonZeroU32::new(3));
    let mut fixture = Fixture::new(config);
    let (epoch, now) = (fixture.epoch(), fixture.now);
    let stats = |consecutive_failures| CallStats {
        counts: counts(3, 3, 0),
        consecutive_failures,
    };
    assert_eq!(
        fixture.policy.evaluate(epoch, FAILED, stats(2), now, 0),
        None
    );
    let transition = fixture.policy.evaluate(epoch, FAILED, stats(3), now, 0);
    assert_eq!(opened(transition).cause, Cause::ConsecutiveFailures);
}

#[test]
fn late_failure_from_earlier_epoch_is_ignored_b1() {
    let mut fixture = Fixture::new(config());
    let early = fixture.epoch();
    let _ = fixture.policy.reset();
    let all = CallStats {
        counts: counts(20, 20, 0),
        consecutive_failures: 99,
    };
    let transition = fixture
        .policy
        .evaluate(early, with_retry_after(SECOND), all, fixture.now, 0);
    assert_eq!(transition, None);
}

#[test]
fn open_circuit_admits_probe_only_after_open_duration_b2() {
    let mut fixture = Fixture::new(config());
    assert_eq!(fixture.trip().duration, Some(5 * SECOND));
    let until = fixture.now + 5 * SECOND;
    fixture.now = until - Duration::from_nanos(1);
    let rejected = fixture.policy.admit(fixture.now).0.unwrap_err();
    assert_eq!(rejected.until, Some(until));
    assert_eq!(fixture.policy.would_admit(fixture.now), Err(rejected));
    fixture.now = until;
    assert_eq!(fixture.policy.would_admit(until), Ok(()));
    fixture.probe();
    assert_eq!(fixture.policy.phase().mode, Mode::HalfOpen);
}

#[test]
fn open_duration_doubles_up_to_the_maximum_b3() {
    let mut fixture = Fixture::new(config());
    let first = fixture.trip().duration;
    let later = [(); 7].map(|()| fixture.fail_probes().duration);
    let seconds = later.map(|time| time.unwrap().as_secs());
    assert_eq!(first, Some(5 * SECOND));
    assert_eq!(seconds, [10, 20, 40, 80, 160, 300, 300]);
}

#[test]
fn closing_resets_the_open_duration_b3() {
    let mut fixture = Fixture::new(config());
    fixture.trip();
    fixture.fail_probes();
    fixture.now = fixture.open_until().unwrap();
    assert!(fixture.record_probe(None).is_none() && fixture.record_probe(None).is_none());
    assert_eq!(fixture.record_probe(None).unwrap().to, State::Closed);
    assert_eq!(fixture.trip().duration, Some(5 * SECOND));
}

#[test]
fn hung_probe_reopens_circuit_as_of_its_time_limit_b4() {
    let config = config().probes(1).probe_successes(1).forget_failures(true);
    let mut fixture = Fixture::new(config);
    fixture.trip();
    fixture.now = fixture.open_until().unwrap();
    let probe = fixture.probe();
    let (epoch, began) = (fixture.epoch(), fixture.now);
    let noticed = began + 3600 * SECOND;
    assert!(fixture.policy.expire(noticed, 0).is_some());
    assert_eq!(fixture.open_until(), Some(began + 40 * SECOND));
    let (result, transition) =
        fixture
            .policy
            .record_probe(epoch, probe, None, 3600 * SECOND, noticed, 0);
    assert_eq!((result, transition), (ProbeResult::Late, None));
    let (admission, closed) = fixture.policy.admit(noticed);
    assert_eq!(admission, Ok(AdmittedAs::Call), "B6");
    assert!(closed.is_some_and(|transition| transition.is_after_expiry));
}

#[test]
fn pushback_in_trip_mode_opens_for_the_requested_duration() {
    let none = counts(1, 1, 0);
    for (wait, open) in [
        (SECOND, SECOND),
        (7 * SECOND, 7 * SECOND),
        (300 * SECOND, 300 * SECOND),
        (301 * SECOND, 300 * SECOND),
        (Duration::MAX, 300 * SECOND),
    ] {
        let mut fixture = Fixture::new(config());
        let opened = opened(fixture.evaluate(with_retry_after(wait), none));
        assert_eq!(
            (opened.cause, opened.duration),
            (Cause::Pushback, Some(open))
        );
    }
    let mut fixture = Fixture::new(config());
    assert_eq!(
        fixture.evaluate(with_retry_after(Duration::ZERO), none),
        None
    );
}

#[test]
fn pushback_in_trip_mode_never_shortens_the_backoff() {
    let mut fixture = Fixture::new(config());
    fixture.trip();
    for (wait, open) in [(SECOND, 10), (SECOND, 20), (70 * SECOND, 70), (SECOND, 80)] {
        fixture.now = fixture.open_until().unwrap();
        let opened = opened(fixture.record_probe(Some(with_retry_after(wait))));
        assert_eq!(
            (opened.cause, opened.duration),
            (Cause::Pushback, Some(open * SECOND))
        );
    }
}

#[test]
fn pushback_in_extend_mode_only_lengthens_the_open_duration() {
    for (wait, open) in [(SECOND, 5), (60 * SECOND, 60), (Duration::MAX, 300)] {
        let config = config().pushback(OnPushback::Extend);
        let mut fixture = Fixture::new(config);
        assert_eq!(
            fixture.evaluate(with_retry_after(wait), counts(1, 1, 0)),
            None
        );
        let opened = opened(fixture.evaluate(with_retry_after(wait), counts(20, 20, 0)));
        assert_eq!(opened.cause, Cause::FailureRatio);
        assert_eq!(opened.duration, Some(open * SECOND));
    }
}

#[test]
fn ignored_pushback_counts_as_plain_failure() {
    let config = config().pushback(OnPushback::Ignore);
    let mut fixture = Fixture::new(config);
    assert_eq!(
        fixture.evaluate(with_retry_after(60 * SECOND), counts(1, 1, 0)),
        None
    );
    let opened = opened(fixture.evaluate(with_retry_after(60 * SECOND), counts(20, 20, 0)));
    assert_eq!(opened.duration, Some(5 * SECOND));
}

#[test]
fn probe_with_pushback_in_trip_mode_reopens_at_once() {
    let mut fixture = Fixture::new(config());
    fixture.trip();
    fixture.now = fixture.open_until().unwrap();
    let opened = opened(fixture.record_probe(Some(with_retry_after(42 * SECOND))));
    assert_eq!(opened.duration, Some(42 * SECOND));
    assert_eq!(fixture.policy.failed_half_opens, 1);
}

#[test]
fn reset_closes_every_state_and_resets_backoff() {
    let control: [fn(&mut Policy, Instant) -> Transition; 4] = [
        |policy, _| policy.force_open(),
        |policy, _| policy.disable(),
        |policy, now| policy.open_for(Duration::MAX, now),
        |policy, _| policy.reset(),
    ];
    for control in control {
        let mut fixture = Fixture::new(config());
        fixture.trip();
        fixture.fail_probes();
        let _ = control(&mut fixture.policy, fixture.now);
        let before = fixture.epoch();
        assert_eq!(fixture.policy.reset().to, State::Closed);
        assert!(fixture.epoch() > before);
        assert_eq!(fixture.trip().duration, Some(5 * SECOND));
    }
}

#[test]
fn open_for_max_duration_lasts_until_reset() {
    let mut fixture = Fixture::new(config());
    let transition = fixture.policy.open_for(Duration::MAX, fixture.now);
    assert_eq!(transition.opened.map(|opened| opened.duration), Some(None));
    let far_future = fixture.now + 1_000_000_000 * SECOND;
    assert_eq!(fixture.policy.admit(far_future).0.unwrap_err().until, None);
    let _ = fixture.policy.open_for(Duration::ZERO, fixture.now);
    fixture.probe();
}

#[test]
fn reconfigure_keeps_current_open_and_half_open_phase() {
    let mut fixture = Fixture::new(config());
    fixture.trip();
    let until = fixture.open_until();
    let one = config().probes(1).probe_successes(1);
    fixture.policy.reconfigure(one.clone().open_base(SECOND));
    assert_eq!(fixture.open_until(), until);

    let mut fixture = Fixture::new(config());
    fixture.trip();
    fixture.now = fixture.open_until().unwrap();
    fixture.probe();
    fixture.policy.reconfigure(one);
    assert!(fixture.record_probe(None).is_none() && fixture.record_probe(None).is_none());
    assert_eq!(fixture.record_probe(None).unwrap().to, State::Closed);
}
