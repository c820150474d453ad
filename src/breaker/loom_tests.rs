//! Loom tests of the circuit with a few concurrent calls.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use loom::thread;

use crate::Ratio;
use crate::classify::Failure;
use crate::time::{self, Instant};

use super::circuit::Circuit;
use super::permit::{Permit, Role};
use super::policy::Policy;
use super::shards::Shards;
use super::state::{Epoch, Mode, Phase};
use super::{BreakerConfig, State, Window};

const SECOND: Duration = Duration::from_secs(1);
const FAILED: Option<Failure> = Some(Failure::transient());

fn config() -> BreakerConfig {
    BreakerConfig::default()
        .window(Window::Time {
            length: 10 * SECOND,
            buckets: 1,
        })
        .min_calls(2)
        .open_base(SECOND)
        .jitter(Ratio::ZERO)
        .probes(1)
        .probe_successes(1)
}

fn by_count() -> BreakerConfig {
    config().window(Window::Count { calls: 2 })
}

fn consecutive() -> BreakerConfig {
    let config = config().failure_ratio(None);
    config.consecutive_failures(NonZeroU32::new(2))
}

fn circuit(config: BreakerConfig, now: Instant) -> Arc<Circuit> {
    Arc::new(Circuit::new("loom".into(), config, now).unwrap())
}

fn reported_transition_count(circuit: &Circuit) -> usize {
    circuit.reports.reported.lock().len()
}

/// Records a failure, if a call is admitted.
fn fail(circuit: &Circuit, now: Instant) -> bool {
    let admission = circuit.admit(now);
    if let Ok(permit) = &admission {
        circuit.record(permit, FAILED, now);
    }
    admission.is_ok()
}

#[test]
fn loom_concurrent_failures_open_the_circuit_once() {
    for config in [config(), by_count(), consecutive()] {
        loom::model(move || {
            let now = time::now();
            let circuit = circuit(config.clone(), now);
            let other = Arc::clone(&circuit);
            let call = thread::spawn(move || fail(&other, now));
            fail(&circuit, now);
            call.join().unwrap();
            assert_eq!(reported_transition_count(&circuit), 1);
            assert_eq!(circuit.state(), State::Open);
        });
    }
}

#[test]
fn loom_concurrent_calls_start_one_probe() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        circuit.control(|policy| policy.open_for(SECOND, now));
        let admit = move |circuit: &Circuit| {
            let admission = circuit.admit(now + SECOND);
            if let Err(rejected) = &admission {
                // The circuit was open for a limited time and is now half-open, so the retry time
                // is known.
                assert_eq!(rejected.retry_after, Some(SECOND));
            }
            // The probe is never ended, so it keeps its slot and the other call is rejected.
            admission.is_ok()
        };
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || admit(&other));
        let mine = admit(&circuit);
        let others = call.join().unwrap();
        assert_eq!(usize::from(mine) + usize::from(others), 1);
        assert_eq!(reported_transition_count(&circuit), 2);
    });
}

/// Returns an open circuit whose countdown needs one more rejection, and the current time.
fn one_rejection_before_the_extra_probe() -> (Arc<Circuit>, Instant) {
    let opened = time::now();
    let config = config().min_calls(1).open_base(SECOND / 4);
    let circuit = circuit(config, opened);
    assert!(fail(&circuit, opened));
    circuit.record_rejection(|| opened);
    let now = opened + 3 * SECOND;
    assert!(fail(&circuit, now));
    (circuit, now)
}

#[test]
fn loom_concurrent_rejections_start_one_extra_probe() {
    loom::model(|| {
        let (circuit, now) = one_rejection_before_the_extra_probe();
        let admit = move |circuit: &Circuit| {
            circuit.record_rejection(|| now);
            circuit.admit(now).is_ok()
        };
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || admit(&other));
        assert_ne!(admit(&circuit), call.join().unwrap());
    });
}

#[test]
fn loom_extra_probe_never_ends_a_wait_of_the_handle() {
    loom::model(|| {
        let (circuit, now) = one_rejection_before_the_extra_probe();
        circuit.record_rejection(|| now);
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || other.admit(now).is_ok());
        circuit.control(|policy| policy.open_for(SECOND, now));
        call.join().unwrap();
        assert_eq!(circuit.state(), State::Open);
        assert!(circuit.admit(now).is_err());
    });
}

#[test]
fn loom_open_state_is_read_with_its_end_time() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || other.admit(now));
        circuit.control(|policy| policy.open_for(SECOND, now));
        if let Err(rejected) = call.join().unwrap() {
            assert_eq!(rejected.retry_after, Some(SECOND));
        }
    });
}

#[test]
fn loom_released_probe_slot_admits_one_call() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        circuit.control(|policy| policy.open_for(SECOND, now));
        let due = now + SECOND;
        let first = circuit.admit(due).unwrap();
        let calls = [(); 2].map(|()| {
            let circuit = Arc::clone(&circuit);
            thread::spawn(move || circuit.admit(due).is_ok())
        });
        circuit.release(&first, due);
        let admitted = calls.map(|call| call.join().unwrap());
        assert!(admitted != [true, true]);
        assert_eq!(
            circuit.snapshot(due).probes_in_flight(),
            usize::from(admitted != [false; 2])
        );
    });
}

#[test]
fn loom_result_racing_a_reset_is_cleared_or_stale() {
    for (config, failure) in [
        (config(), FAILED),
        (config(), None),
        (by_count(), None),
        (consecutive(), None),
    ] {
        loom::model(move || {
            let now = time::now();
            let circuit = circuit(config.clone(), now);
            let permit = circuit.admit(now).unwrap();
            let other = Arc::clone(&circuit);
            let late = thread::spawn(move || other.record(&permit, failure, now));
            circuit.control(Policy::reset);
            late.join().unwrap();
            let snapshot = circuit.snapshot(now);
            assert_eq!((snapshot.calls(), snapshot.consecutive_failures()), (0, 0));
            assert!(snapshot.stale() <= 1);
        });
    }
}

#[test]
fn loom_call_admitted_in_new_epoch_is_counted() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        circuit.control(Policy::force_open);
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || fail(&other, now));
        circuit.control(Policy::reset);
        let admitted = call.join().unwrap();
        let snapshot = circuit.snapshot(now);
        assert_eq!(snapshot.stale(), 0);
        assert_eq!(snapshot.calls(), u64::from(admitted));
    });
}

#[test]
fn loom_call_is_admitted_after_it_saw_the_circuit_close() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        circuit.control(Policy::force_open);
        assert!(circuit.check(|| now).is_err());
        let other = Arc::clone(&circuit);
        let call = thread::spawn(move || {
            if other.check(|| now).is_ok() {
                assert!(other.admit(now).is_ok());
            }
        });
        circuit.control(Policy::reset);
        call.join().unwrap();
    });
}

#[test]
fn loom_readiness_matches_the_last_of_two_transitions() {
    loom::model(|| {
        let now = time::now();
        let circuit = circuit(config(), now);
        let other = Arc::clone(&circuit);
        let opens = thread::spawn(move || other.control(Policy::force_open));
        circuit.control(Policy::reset);
        opens.join().unwrap();
        let is_closed = circuit.state() == State::Closed;
        assert_eq!(circuit.check(|| now).is_ok(), is_closed);
    });
}

fn closed(epoch: Epoch) -> Phase {
    Phase {
        epoch,
        mode: Mode::Closed,
    }
}

fn shards(config: &BreakerConfig, now: Instant) -> Arc<Shards> {
    Arc::new(Shards::new(config, closed(Epoch::FIRST), now))
}

/// Records a success. Returns false if it was stale.
fn succeed(shards: &Shards, epoch: Epoch, role: Role, now: Instant) -> bool {
    let permit = Permit::new(epoch, role, 0);
    shards.record(&permit, false, now).is_some()
}

#[test]
fn loom_call_never_counts_in_a_later_epoch() {
    for config in [config(), by_count()] {
        loom::model(move || {
            let now = time::now();
            let shards = shards(&config, now);
            let ended = [(); 2].map(|()| {
                let shards = Arc::clone(&shards);
                thread::spawn(move || succeed(&shards, Epoch::FIRST, Role::Call(None), now))
            });
            let next = Epoch::FIRST.next();
            shards.set_phase(closed(next));
            assert!(succeed(&shards, next, Role::Call(None), now));
            for call in ended {
                call.join().unwrap();
            }
            assert_eq!(shards.stats(now).counts.calls, 1);
        });
    }
}

#[test]
fn loom_ended_call_is_not_counted_as_slow_in_flight() {
    loom::model(|| {
        let now = time::now();
        let config = config().slow_ratio(Ratio::ONE).slow_duration(SECOND);
        let shards = shards(&config, now);
        let period = shards.begin(Epoch::FIRST);
        assert!(period.is_some());
        let other = Arc::clone(&shards);
        let role = Role::Call(period);
        let ends = thread::spawn(move || succeed(&other, Epoch::FIRST, role, now));
        assert!(shards.next_period(now));
        assert!(ends.join().unwrap());
        assert!(shards.next_period(now + SECOND));
        assert!(shards.next_period(now + 2 * SECOND));
        assert_eq!(shards.slow_in_flight(), 0);
    });
}

#[test]
fn loom_call_is_counted_while_window_is_replaced() {
    for (old, new) in [(config(), by_count()), (by_count(), config())] {
        loom::model(move || {
            let now = time::now();
            let shards = shards(&old, now);
            let other = Arc::clone(&shards);
            let role = Role::Call(None);
            let call = thread::spawn(move || succeed(&other, Epoch::FIRST, role, now));
            shards.set_config(&new);
            assert!(call.join().unwrap());
            assert!(shards.stats(now).counts.calls <= 1);
        });
    }
}
