use std::assert_matches;

use super::*;
use crate::retry::Jitter;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn without_jitter() -> RetryConfig {
    RetryConfig::default().jitter(Jitter::None)
}

fn state(attempts: u32) -> RetryState {
    RetryState::new(attempts, Deadline::NEVER, None)
}

fn fail(
    state: &mut RetryState,
    failure: Failure,
    safety: ReplaySafety,
    now: Instant,
) -> RetryDecision {
    state.decide(&without_jitter(), failure, safety, now, &Rng::thread())
}

fn fail_first_attempt(failure: Failure, safety: ReplaySafety) -> RetryDecision {
    fail(&mut state(3), failure, safety, time::now())
}

#[test]
fn calls_get_the_configured_number_of_attempts_i1() {
    for attempts in [1, 2, 3, 10] {
        let mut state = state(attempts);
        let mut sent = 1;
        while let RetryDecision::RetryAt(_) = fail(
            &mut state,
            Failure::transient(),
            ReplaySafety::Safe,
            time::now(),
        ) {
            sent += 1;
            assert_eq!(state.attempt().number(), sent);
            assert_eq!(state.attempt().previous(), Some(Failure::transient()));
        }
        assert_eq!(sent, attempts);
        let again = fail(
            &mut state,
            Failure::transient(),
            ReplaySafety::Safe,
            time::now(),
        );
        assert_eq!(again, RetryDecision::Stop(Stop::Attempts));
    }
}

#[test]
fn largest_number_of_attempts_does_not_overflow_i1() {
    let mut state = state(u32::MAX);
    for _ in 0..3 {
        let next = fail(
            &mut state,
            Failure::transient(),
            ReplaySafety::Safe,
            time::now(),
        );
        assert_matches!(next, RetryDecision::RetryAt(_));
    }
}

#[test]
fn only_transient_failures_are_retried_i2() {
    let not_run = Failure::permanent().with_executed(Executed::No);
    for failure in [Failure::permanent(), not_run] {
        assert_eq!(
            fail_first_attempt(failure, ReplaySafety::Safe),
            RetryDecision::Stop(Stop::NotTransient)
        );
    }
    for failure in [Failure::transient(), Failure::overload()] {
        assert_matches!(
            fail_first_attempt(failure, ReplaySafety::Safe),
            RetryDecision::RetryAt(_)
        );
    }
}

#[test]
fn pushback_never_stops_retries_i2() {
    let never = Failure::overload().with_pushback(Pushback::Never);
    assert_eq!(
        fail_first_attempt(never, ReplaySafety::Safe),
        RetryDecision::Stop(Stop::Pushback)
    );
}

#[test]
fn unsafe_requests_are_retried_only_if_not_run_i3() {
    for executed in [Executed::Unknown, Executed::Yes] {
        let failure = Failure::transient().with_executed(executed);
        assert_eq!(
            fail_first_attempt(failure, ReplaySafety::Unsafe),
            RetryDecision::Stop(Stop::NotSafe)
        );
    }
    let not_run = Failure::transient().with_executed(Executed::No);
    assert_matches!(
        fail_first_attempt(not_run, ReplaySafety::Unsafe),
        RetryDecision::RetryAt(_)
    );
}

#[test]
fn call_may_have_run_if_any_attempt_may_have_run_i6() {
    let not_run = Failure::transient().with_executed(Executed::No);
    let ran = Failure::transient().with_executed(Executed::Yes);
    for (failures, expected) in [
        ([not_run, not_run], false),
        ([not_run, Failure::transient()], true),
        ([ran, not_run], true),
    ] {
        let mut state = state(9);
        for failure in failures {
            let next = fail(&mut state, failure, ReplaySafety::Safe, time::now());
            assert_matches!(next, RetryDecision::RetryAt(_));
        }
        assert_eq!(state.may_have_run(), expected, "{failures:?}");
    }
}

#[test]
fn request_without_copy_is_not_retried() {
    let not_run = Failure::transient().with_executed(Executed::No);
    let next = fail_first_attempt(not_run, ReplaySafety::NotReplayable);
    assert_eq!(next, RetryDecision::Stop(Stop::NotReplayable));
}

#[test]
fn pushback_wait_is_kept_with_bounded_jitter_i4() {
    let now = time::now();
    let config = RetryConfig::default(); // with jitter
    for wait in [Duration::ZERO, Duration::from_nanos(1), *config.max_delay] {
        let failure = Failure::transient().with_pushback(Pushback::After(wait));
        let next = state(2).decide(&config, failure, ReplaySafety::Safe, now, &Rng::thread());
        let RetryDecision::RetryAt(at) = next else {
            panic!("{next:?}")
        };
        assert!((wait..=wait + wait.min(SECOND)).contains(&(at - now)));
    }
    for wait in [*config.max_delay + Duration::from_nanos(1), Duration::MAX] {
        let failure = Failure::transient().with_pushback(Pushback::After(wait));
        assert_eq!(
            fail_first_attempt(failure, ReplaySafety::Safe),
            RetryDecision::Stop(Stop::Pushback)
        );
    }
}

#[test]
fn jitter_is_dropped_if_it_would_miss_the_deadline_i4() {
    let now = time::now();
    let failure = Failure::overload().with_pushback(Pushback::After(SECOND));
    let deadline = Deadline::at(now + SECOND + Duration::from_nanos(1));
    let mut state = RetryState::new(3, deadline, None);
    let config = RetryConfig::default();
    let next = state.decide(&config, failure, ReplaySafety::Safe, now, &Rng::thread());
    assert_eq!(next, RetryDecision::RetryAt(now + SECOND));
}

#[test]
fn backoff_restarts_after_pushback() {
    let now = time::now();
    let mut state = state(9);
    let pushback = Failure::transient().with_pushback(Pushback::After(SECOND));
    let waits = [
        Failure::transient(),
        Failure::transient(),
        pushback,
        Failure::transient(),
    ];
    let waits = waits.map(
        |failure| match fail(&mut state, failure, ReplaySafety::Safe, now) {
            RetryDecision::RetryAt(at) => at - now,
            next @ RetryDecision::Stop(_) => panic!("{next:?}"),
        },
    );
    assert_eq!(waits, [50 * MS, 100 * MS, SECOND, 50 * MS]);
}

#[test]
fn decorrelated_backoff_ignores_the_pushback_wait() {
    let now = time::now();
    let config = without_jitter().jitter(Jitter::Decorrelated);
    let mut state = state(9);
    let long = Failure::transient().with_pushback(Pushback::After(19 * SECOND));
    let next = state.decide(&config, long, ReplaySafety::Safe, now, &Rng::thread());
    assert_matches!(next, RetryDecision::RetryAt(at) if at >= now + 19 * SECOND);
    let next = state.decide(
        &config,
        Failure::transient(),
        ReplaySafety::Safe,
        now,
        &Rng::thread(),
    );
    let RetryDecision::RetryAt(at) = next else {
        panic!("{next:?}")
    };
    assert!(
        at - now <= 150 * MS,
        "three times the base, not the pushback"
    );
}

#[test]
fn waits_that_reach_the_deadline_do_not_start_i5() {
    let now = time::now();
    let wait = 50 * MS; // the base
    for (deadline, expected) in [
        (
            wait + Duration::from_nanos(1),
            RetryDecision::RetryAt(now + wait),
        ),
        (wait, RetryDecision::Stop(Stop::Deadline)),
        (Duration::ZERO, RetryDecision::Stop(Stop::Deadline)),
    ] {
        let mut state = RetryState::new(3, Deadline::at(now + deadline), None);
        let next = fail(&mut state, Failure::transient(), ReplaySafety::Safe, now);
        assert_eq!(next, expected, "deadline in {deadline:?}");
    }
}

#[test]
fn waits_that_reach_max_elapsed_do_not_start_i5() {
    let now = time::now();
    let after = Failure::transient().with_pushback(Pushback::After(SECOND));
    for (ends, expected) in [
        (
            SECOND + Duration::from_nanos(1),
            RetryDecision::RetryAt(now + SECOND),
        ),
        (SECOND, RetryDecision::Stop(Stop::Elapsed)),
        (Duration::ZERO, RetryDecision::Stop(Stop::Elapsed)),
    ] {
        let mut state = RetryState::new(3, Deadline::NEVER, Some(now + ends));
        assert_eq!(fail(&mut state, after, ReplaySafety::Safe, now), expected);
    }
    let mut both = RetryState::new(3, Deadline::at(now), Some(now));
    let next = fail(&mut both, after, ReplaySafety::Safe, now);
    assert_eq!(
        next,
        RetryDecision::Stop(Stop::Deadline),
        "the deadline takes precedence"
    );
}

#[test]
fn endless_waits_do_not_start_i5() {
    let now = time::now();
    let endless = without_jitter().max_delay(Duration::MAX);
    let after = Failure::transient().with_pushback(Pushback::After(Duration::MAX));
    for (deadline, stop) in [
        (Deadline::NEVER, Stop::Elapsed),
        (Deadline::at(now + SECOND), Stop::Deadline),
    ] {
        let mut state = RetryState::new(3, deadline, None);
        let next = state.decide(&endless, after, ReplaySafety::Safe, now, &Rng::thread());
        assert_eq!(next, RetryDecision::Stop(stop));
    }
}

#[test]
fn readiness_wait_ends_at_the_earliest_limit_i5() {
    let now = time::now();
    let at = |wait| Some(now + wait);
    let by =
        |deadline, ends, ready_max| RetryState::new(3, deadline, ends).ready_by(ready_max, now);
    let soon = Deadline::at(now + MS);
    assert_eq!(by(Deadline::NEVER, None, SECOND), at(SECOND));
    assert_eq!(by(Deadline::NEVER, at(2 * MS), SECOND), at(2 * MS));
    assert_eq!(by(soon, at(2 * MS), SECOND), at(MS));
    assert_eq!(by(soon, None, Duration::ZERO), at(Duration::ZERO));
    assert_eq!(by(Deadline::NEVER, None, Duration::MAX), None);
}
