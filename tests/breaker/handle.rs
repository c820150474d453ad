//! The handle: reading and controlling a circuit.

use std::num::NonZeroU32;

use mainstay::breaker::{Cancelled, Cause, State, Window};
use test_support::SECOND;

use super::*;

#[tokio::test(start_paused = true)]
async fn reset_while_closed_clears_the_window() {
    let (service, handle) = breaker(config());
    calls(&service, 19, Act::fail()).await;
    assert_eq!(handle.snapshot().failures(), 19);
    handle.reset();
    assert_eq!(handle.snapshot().calls(), 0);
    calls(&service, 19, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn reset_closes_every_state_and_resets_backoff() {
    let (service, handle) = breaker(config());
    let enter: [(&dyn Fn(), State); 4] = [
        (&|| handle.force_open(), State::ForcedOpen),
        (&|| handle.disable(), State::Disabled),
        (&|| handle.open_for(Duration::MAX), State::Open),
        (&|| handle.reset(), State::Closed),
    ];
    for (enter, state) in enter {
        calls(&service, 20, Act::fail()).await;
        advance(5 * SECOND).await;
        calls(&service, 3, Act::fail()).await;
        assert_eq!(handle.snapshot().failed_probations(), 1);
        enter();
        assert_eq!(handle.state(), state);
        handle.reset();
        assert_eq!(handle.state(), State::Closed);
        calls(&service, 20, Act::fail()).await;
        assert_eq!(handle.snapshot().time_left(), Some(5 * SECOND));
        handle.reset();
    }
}

#[tokio::test(start_paused = true)]
async fn forced_open_rejects_until_reset_without_retry_after() {
    let (service, handle) = breaker(config());
    handle.force_open();
    advance(86_400 * SECOND).await;
    assert_eq!(rejected(&service).await.retry_after(), None);
    assert_eq!(handle.snapshot().last_cause(), Some(Cause::Handle));
    handle.reset();
    assert!(call(&service, Act::answer()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn disabled_circuit_admits_all_calls_and_counts_them() {
    let (service, handle) = breaker(config());
    handle.disable();
    calls(&service, 100, Act::fail()).await;
    assert_eq!(handle.state(), State::Disabled);
    let snapshot = handle.snapshot();
    assert_eq!((snapshot.calls(), snapshot.failures()), (100, 100));
    assert_eq!(snapshot.failure_ratio(), Some(Ratio::ONE));
    handle.reset();
    assert_eq!(handle.snapshot().failure_ratio(), None);
}

#[tokio::test(start_paused = true)]
async fn open_for_restarts_and_may_exceed_open_max() {
    let (service, handle) = breaker(config());
    handle.open_for(3600 * SECOND);
    advance(1800 * SECOND).await;
    handle.open_for(3600 * SECOND);
    assert_eq!(rejected(&service).await.retry_after(), Some(3600 * SECOND));
    handle.open_for(Duration::MAX);
    advance(1_000_000 * SECOND).await;
    assert_eq!(rejected(&service).await.retry_after(), None);
    assert_eq!(handle.snapshot().time_left(), Some(Duration::MAX));
    handle.open_for(Duration::ZERO);
    assert_eq!(handle.snapshot().time_left(), Some(Duration::ZERO));
    calls(&service, 3, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn reconfigure_still_counts_calls_in_flight() {
    let (service, handle) = breaker(config());
    let in_flight = begin(&service, Act::fail().after(SECOND)).await;
    calls(&service, 9, Act::fail()).await;
    handle.reconfigure(config().min_calls(10)).unwrap();
    assert_eq!(handle.snapshot().failures(), 9);
    assert!(in_flight.await.unwrap().is_err());
    assert_eq!(handle.state(), State::Open);
    assert_eq!(handle.snapshot().stale(), 0);
}

#[tokio::test(start_paused = true)]
async fn new_window_starts_empty_and_counts_calls_in_flight() {
    let (service, handle) = breaker(config());
    let in_flight = begin(&service, Act::fail().after(SECOND)).await;
    calls(&service, 9, Act::fail()).await;
    let by_count = config().window(Window::Count { calls: 20 });
    handle.reconfigure(by_count.clone()).unwrap();
    assert_eq!(handle.snapshot().calls(), 0);
    assert!(in_flight.await.unwrap().is_err());
    assert_eq!(handle.snapshot().failures(), 1);
    handle.reconfigure(by_count.failure_ratio(None)).unwrap();
    calls(&service, 30, Act::fail()).await;
    assert_eq!(handle.snapshot().calls(), 0);
    assert_eq!(handle.state(), State::Closed);
    handle.reconfigure(config()).unwrap();
    calls(&service, 20, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn disabling_consecutive_failures_resets_the_count() {
    let counting = config()
        .failure_ratio(None)
        .consecutive_failures(NonZeroU32::new(5));
    let (service, handle) = breaker(counting.clone());
    calls(&service, 4, Act::fail()).await;
    handle.reconfigure(config().failure_ratio(None)).unwrap();
    assert_eq!(handle.snapshot().consecutive_failures(), 0);
    calls(&service, 100, Act::answer()).await;
    handle.reconfigure(counting).unwrap();
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().consecutive_failures(), 1);
}

#[tokio::test(start_paused = true)]
async fn invalid_reconfigure_keeps_old_settings() {
    let (service, handle) = breaker(config());
    let error = handle.reconfigure(config().probes(0)).unwrap_err();
    assert_eq!(error.to_string(), "probes is 0, but must be 1 ..= 64");
    calls(&service, 20, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn reconfigured_cancelled_rule_applies_to_running_calls() {
    let (service, handle) = breaker(config());
    let call = begin(&service, Act::hang()).await;
    let failing = config().cancelled(Cancelled::Failure);
    handle.reconfigure(failing).unwrap();
    call.abort();
    assert!(call.await.unwrap_err().is_cancelled());
    assert_eq!(handle.snapshot().failures(), 1);
}

#[tokio::test(start_paused = true)]
async fn watch_reports_each_state_and_ends_with_the_circuit() {
    let (service, handle) = breaker(config());
    let mut watch = handle.watch();
    assert_eq!(watch.state(), State::Closed);
    calls(&service, 20, Act::fail()).await;
    assert_eq!(watch.changed().await, Some(State::Open));
    advance(5 * SECOND).await;
    calls(&service, 1, Act::answer()).await;
    assert_eq!(watch.changed().await, Some(State::HalfOpen));
    calls(&service, 2, Act::answer()).await;
    assert_eq!(watch.changed().await, Some(State::Closed));
    handle.reset();
    drop((service, handle));
    assert_eq!(watch.changed().await, None);
}

#[tokio::test(start_paused = true)]
async fn only_services_of_one_layer_share_a_circuit() {
    let layer = BreakerLayer::new("upstream", config()).unwrap();
    let (one, two) = (layer.layer(Upstream), layer.clone().layer(Upstream));
    let (other, _) = breaker(config());
    calls(&one, 20, Act::fail()).await;
    rejected(&two).await;
    assert!(call(&other, Act::answer()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn open_snapshot_shows_the_calls_that_opened_it() {
    let (service, circuit) = breaker(config());
    calls(&service, 10, Act::answer()).await;
    calls(&service, 10, Act::fail()).await;
    for state in [State::Open, State::HalfOpen] {
        let snapshot = circuit.snapshot();
        assert_eq!(snapshot.state(), state);
        assert_eq!((snapshot.calls(), snapshot.failures()), (20, 10));
        advance(5 * SECOND).await;
        call(&service, Act::answer()).await.unwrap();
    }
    calls(&service, 2, Act::answer()).await;
    assert_eq!(
        (circuit.state(), circuit.snapshot().calls()),
        (State::Closed, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn state_reflects_expired_probe_without_new_calls() {
    let (service, circuit) = breaker(config().probes(1).probe_successes(1));
    circuit.open_for(SECOND);
    advance(SECOND).await;
    let _hung = begin(&service, Act::hang()).await;
    advance(30 * SECOND).await;
    assert_eq!(circuit.state(), State::Open, "its only probe has failed");
    assert_eq!(circuit.snapshot().state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn handle_returns_current_settings() {
    let (_, handle) = breaker(config());
    assert_eq!(handle.config(), config());
    handle.reconfigure(config().probes(7)).unwrap();
    assert_eq!(handle.config(), config().probes(7));
}
