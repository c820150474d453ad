//! Calls that end without a response: dropped, never polled, or panicked.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use mainstay::breaker::{Cancelled, State};
use test_support::{MS, SECOND};

use super::*;

/// Cancels a call after `age`.
async fn cancel(service: &Guarded, age: Duration) {
    let hung = call(service, Act::hang());
    assert!(tokio::time::timeout(age, hung).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn cancelled_calls_are_ignored_by_default() {
    let (service, handle) = breaker(config());
    for _ in 0..50 {
        cancel(&service, SECOND).await;
    }
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn cancelled_calls_are_failures_if_configured() {
    let (service, handle) = breaker(config().cancelled(Cancelled::Failure));
    for _ in 0..20 {
        cancel(&service, MS).await;
    }
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn only_calls_cancelled_after_min_age_are_failures() {
    let after = Cancelled::FailureAfter(SECOND);
    let (service, handle) = breaker(config().cancelled(after));
    for _ in 0..30 {
        cancel(&service, 999 * MS).await;
    }
    assert_eq!(handle.snapshot().calls(), 0);
    // All twenty calls must end within the window of ten seconds.
    let mut hung = Vec::new();
    for _ in 0..20 {
        hung.push(begin(&service, Act::hang()).await);
    }
    advance(SECOND).await;
    for call in hung {
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
    }
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn failure_after_max_duration_ignores_cancelled_calls() {
    let never = Cancelled::FailureAfter(Duration::MAX);
    let (service, handle) = breaker(config().cancelled(never));
    cancel(&service, 3600 * SECOND).await;
    assert_eq!(handle.snapshot().calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn call_that_is_never_polled_counts_as_cancelled() {
    let (mut service, handle) = breaker(config().cancelled(Cancelled::Failure));
    for _ in 0..20 {
        drop(service.ready().await.unwrap().call(Act::answer()));
    }
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn cancelled_probe_fails_if_cancelled_is_failure() {
    let probing = config().cancelled(Cancelled::Failure);
    let (service, handle) = breaker(probing.probes(1).probe_successes(1));
    calls(&service, 20, Act::fail()).await;
    advance(5 * SECOND).await;
    cancel(&service, MS).await;
    assert_eq!(handle.state(), State::Open);
    assert_eq!(handle.snapshot().failed_probations(), 1);
}

#[tokio::test(start_paused = true)]
async fn inner_panic_propagates_and_counts_as_failure() {
    for act in [Act::panic(), Act::panic_in_call()] {
        let (service, handle) = breaker(config());
        for _ in 0..20 {
            let call = AssertUnwindSafe(call(&service, act));
            assert!(call.catch_unwind().await.is_err());
        }
        assert_eq!(handle.state(), State::Open, "{act:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn panicking_probe_fails_and_leaves_no_probe_in_flight() {
    for act in [Act::panic(), Act::panic_in_call()] {
        let (service, handle) = breaker(config().probes(2).probe_successes(1));
        calls(&service, 20, Act::fail()).await;
        advance(5 * SECOND).await;
        for failed_probations in [0, 1] {
            let probe = AssertUnwindSafe(call(&service, act));
            assert!(probe.catch_unwind().await.is_err());
            let snapshot = handle.snapshot();
            assert_eq!(snapshot.probes_in_flight(), 0);
            assert_eq!(snapshot.failed_probations(), failed_probations, "{act:?}");
        }
        advance(10 * SECOND).await;
        calls(&service, 1, Act::answer()).await;
        assert_eq!(handle.state(), State::Closed, "{act:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn caller_panic_counts_as_cancelled_not_failure() {
    let (service, handle) = breaker(config());
    for _ in 0..20 {
        let mut call = Box::pin(call(&service, Act::hang()));
        assert!(call.as_mut().now_or_never().is_none());
        let caller = std::panic::catch_unwind(AssertUnwindSafe(move || {
            let _dropped_by_the_unwinding = call;
            panic!("the caller panics");
        }));
        assert!(caller.is_err());
    }
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().calls(), 0);
}
