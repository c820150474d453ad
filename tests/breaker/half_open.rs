//! Half-open circuits: probes that succeed, fail, hang, are dropped or end late.

use mainstay::breaker::{Cause, State};
use test_support::{MS, SECOND};

use super::*;

/// Opens the circuit and lets the open duration pass.
async fn due(service: &Guarded) {
    calls(service, 20, Act::fail()).await;
    advance(5 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn three_of_five_successful_probes_close_circuit() {
    let (service, handle) = breaker(config());
    due(&service).await;
    assert_eq!(handle.state(), State::Open);
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::HalfOpen);
    calls(&service, 1, Act::fail()).await;
    calls(&service, 1, Act::answer()).await;
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::HalfOpen);
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().calls(), 0);
}

#[tokio::test(start_paused = true)]
async fn failed_probes_double_the_open_duration() {
    let (service, handle) = breaker(config());
    due(&service).await;
    for seconds in [10, 20, 40, 80, 160, 300, 300] {
        calls(&service, 2, Act::fail()).await;
        assert_eq!(handle.state(), State::HalfOpen);
        calls(&service, 1, Act::fail()).await;
        let snapshot = handle.snapshot();
        assert_eq!(snapshot.last_cause(), Some(Cause::Probation));
        assert_eq!(snapshot.time_left(), Some(seconds * SECOND));
        advance(seconds * SECOND).await;
    }
    calls(&service, 3, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
    calls(&service, 20, Act::fail()).await;
    assert_eq!(handle.snapshot().time_left(), Some(5 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn probes_in_flight_are_limited() {
    let (service, handle) = breaker(config());
    due(&service).await;
    let mut hung = Vec::new();
    for _ in 0..5 {
        hung.push(begin(&service, Act::hang()).await);
    }
    assert_eq!(handle.snapshot().probes_in_flight(), 5);
    let rejection = rejected(&service).await;
    assert_eq!(
        rejection.retry_after(),
        Some(5 * SECOND),
        "another open duration"
    );
}

#[tokio::test(start_paused = true)]
async fn hung_probe_blocks_others_for_one_open_duration() {
    let (service, handle) = breaker(config().probes(1).probe_successes(1));
    due(&service).await;
    let _hung = begin(&service, Act::hang()).await;
    advance(4_999 * MS).await;
    rejected(&service).await;
    advance(MS).await;
    assert!(call(&service, Act::answer()).await.is_ok());
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn probes_close_circuit_regardless_of_window_length() {
    let window = mainstay::breaker::Window::Time {
        length: 50 * MS,
        buckets: 10,
    };
    let (service, handle) = breaker(config().window(window));
    due(&service).await;
    for _ in 0..3 {
        assert!(call(&service, Act::answer()).await.is_ok());
        advance(80 * MS).await;
    }
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn hung_probes_fail_after_lease_and_late_results_are_stale() {
    let (service, handle) = breaker(config());
    due(&service).await;
    let mut hung = Vec::new();
    for _ in 0..5 {
        hung.push(begin(&service, Act::answer().after(3600 * SECOND)).await);
    }
    advance(29_999 * MS).await;
    assert_eq!(handle.snapshot().state(), State::HalfOpen);
    advance(MS).await;
    assert_eq!(rejected(&service).await.retry_after(), Some(10 * SECOND));
    assert_eq!(handle.state(), State::Open);
    advance(10 * SECOND).await;
    calls(&service, 2, Act::answer()).await;
    assert_eq!(handle.state(), State::HalfOpen);
    // The late successes of the first probes do not close the circuit.
    for late in hung {
        assert!(late.await.unwrap().is_ok());
    }
    assert_eq!(handle.snapshot().stale(), 5);
    assert_eq!(handle.state(), State::HalfOpen);
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn idle_circuit_with_hung_probe_admits_next_call() {
    let (service, handle) = breaker(config().probes(1).probe_successes(1));
    due(&service).await;
    let _hung = begin(&service, Act::hang()).await;
    advance(3600 * SECOND).await;
    assert!(call(&service, Act::answer()).await.is_ok());
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn dropped_probe_releases_its_slot() {
    let (service, handle) = breaker(config().probes(1).probe_successes(1));
    due(&service).await;
    for _ in 0..100 {
        let probe = begin(&service, Act::hang()).await;
        rejected(&service).await;
        probe.abort();
        assert!(probe.await.unwrap_err().is_cancelled());
        assert_eq!(handle.snapshot().probes_in_flight(), 0);
    }
    assert!(call(&service, Act::answer()).await.is_ok());
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn probe_dropped_after_its_lease_counts_as_failed() {
    for looks in [false, true] {
        let (service, handle) = breaker(config().probes(1).probe_successes(1));
        due(&service).await;
        let probe = begin(&service, Act::hang()).await;
        advance(31 * SECOND).await;
        if looks {
            rejected(&service).await;
        }
        probe.abort();
        assert!(probe.await.unwrap_err().is_cancelled());
        assert_eq!(handle.state(), State::Open, "looked: {looks}");
        assert_eq!(handle.snapshot().time_left(), Some(9 * SECOND));
    }
}

#[tokio::test(start_paused = true)]
async fn late_probe_is_ignored_in_next_half_open_state() {
    let (service, handle) = breaker(config().probes(2).probe_successes(1));
    due(&service).await;
    let late = begin(&service, Act::answer().after(20 * SECOND)).await;
    handle.open_for(SECOND);
    advance(SECOND).await;
    let probe = begin(&service, Act::answer().after(3600 * SECOND)).await;
    assert!(late.await.unwrap().is_ok());
    assert_eq!(handle.state(), State::HalfOpen);
    assert_eq!(handle.snapshot().stale(), 1);
    assert_eq!(handle.snapshot().probes_in_flight(), 1);
    probe.abort();
}

#[tokio::test(start_paused = true)]
async fn results_from_before_opening_are_stale() {
    let (service, handle) = breaker(config());
    let late_failure = begin(&service, Act::fail().after(6 * SECOND)).await;
    let late_success = begin(&service, Act::answer().after(6 * SECOND)).await;
    calls(&service, 20, Act::fail()).await;
    advance(5 * SECOND).await;
    calls(&service, 2, Act::answer()).await;
    assert!(late_failure.await.unwrap().is_err());
    assert!(late_success.await.unwrap().is_ok());
    assert_eq!(handle.state(), State::HalfOpen);
    assert_eq!(handle.snapshot().stale(), 2);
}

#[tokio::test(start_paused = true)]
async fn slow_probe_fails_with_slow_ratio() {
    let slow = config().slow_ratio(Ratio::ONE).slow_duration(SECOND);
    let (service, handle) = breaker(slow);
    due(&service).await;
    calls(&service, 3, Act::answer().after(SECOND)).await;
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn ramp_admits_growing_share_after_closing() {
    let ramp = config().ramp(10 * SECOND).probes(1).probe_successes(1);
    let (service, handle) = breaker(ramp);
    due(&service).await;
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
    let mut admitted = Vec::new();
    for _ in 0..11 {
        let mut now = 0;
        for _ in 0..100 {
            now += u32::from(call(&service, Act::answer()).await.is_ok());
        }
        admitted.push(now);
        advance(SECOND).await;
    }
    let share = [10, 19, 28, 37, 46, 55, 64, 73, 82, 91, 100];
    for (admitted, share) in admitted.iter().zip(share) {
        assert!(admitted.abs_diff(share) <= 1, "{admitted} of {share}");
    }
}

#[tokio::test(start_paused = true)]
async fn failures_during_ramp_reopen_circuit() {
    let ramp = config().ramp(10 * SECOND).probes(1).probe_successes(1);
    let (service, handle) = breaker(ramp.min_calls(2));
    due(&service).await;
    calls(&service, 1, Act::answer()).await;
    advance(9 * SECOND).await;
    let rejection = loop {
        if let Err(error) = call(&service, Act::answer()).await {
            break error.rejection().expect("rejected by the ramp").clone();
        }
    };
    assert_eq!(rejection.retry_after(), Some(SECOND));
    calls(&service, 30, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
}
