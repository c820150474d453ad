//! When a hedge is sent, and which result the caller gets.

use std::sync::Arc;
use std::time::Duration;

use mainstay::budget::{ConcurrencyBudget, ConcurrencyConfig};
use mainstay::hedge::{HedgeConfig, HedgeHandle, HedgeLayer};
use mainstay::test_util::{Act, Probe, Readiness, drop_at_every_poll};
use mainstay::{Deadline, Failure, Outcome, Ratio, error};
use test_support::{MS, Metrics, SECOND};
use tokio::time::sleep;
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::{Client, Peer, Response, get, repeat, timed};

/// Returns a client that hedges after 11 ms, and has credit for five hedges.
async fn warm(metrics: &Metrics) -> (Peer, Client, HedgeHandle) {
    let layer = metrics.record(|| HedgeLayer::http("peer", HedgeConfig::default()).unwrap());
    let peer = Peer::default();
    let client = Client::new(layer.layer(peer.service()));
    repeat(&client, 100).await;
    assert_eq!(peer.requests(), 100);
    assert_eq!(metrics.changes(), ["calls_total{ok} 100"]);
    (peer, client, layer.handle())
}

fn metrics() -> Metrics {
    Metrics::of("hedge", "peer")
}

/// Settings that hedge every second call, from the second one.
fn eager() -> HedgeConfig {
    HedgeConfig::from(Ratio::percent(50).unwrap()).min_calls(1)
}

#[tokio::test(start_paused = true)]
async fn faster_success_wins_and_failure_never_does() {
    for (first, hedge, result, outcome) in [
        ((500, 200), (10, 201), (201, 21), "won"),
        ((15, 200), (10, 201), (200, 15), "lost"),
        ((21, 200), (10, 201), (200, 21), "lost"),
        ((500, 200), (1, 500), (200, 500), "lost"),
        ((12, 500), (100, 201), (201, 111), "won"),
    ] {
        let metrics = metrics();
        let (peer, client, _) = warm(&metrics).await;
        peer.then(first.0, first.1, "").then(hedge.0, hedge.1, "");
        assert_eq!(timed(get(&client)).await, result);
        let hedges = format!("hedges_total{{{outcome}}} 1");
        assert_eq!(metrics.changes(), ["calls_total{ok} 1", &hedges]);
    }
}

#[tokio::test(start_paused = true)]
async fn two_failures_return_the_one_that_restricts_retries_most() {
    for (headers, hedge, status) in [("", 502, 502), ("retry-after: 9", 502, 500), ("", 421, 500)] {
        let (peer, client, _) = warm(&metrics()).await;
        peer.then(15, 500, headers).then(10, hedge, "");
        assert_eq!(timed(get(&client)).await, (status, 21));
    }
}

#[tokio::test(start_paused = true)]
async fn permanent_failure_ends_the_call() {
    let by = |result: Result<&Response, &BoxError>| match result.unwrap().status().as_u16() {
        200 => Outcome::Success,
        _ => Outcome::Failure(Failure::permanent()),
    };
    let peer = Peer::default();
    let layer = HedgeLayer::http("peer", eager()).unwrap().classify(by);
    let client = layer.layer(peer.service());
    get(&client).await.unwrap();
    peer.then(500, 200, "").then(1, 500, "");
    assert_eq!(timed(get(&client)).await, (500, 12));
}

#[tokio::test(start_paused = true)]
async fn quick_failure_returns_at_once_with_or_without_credit() {
    let (peer, client, handle) = warm(&metrics()).await;
    let delay = handle.snapshot().delay();
    for _ in 0..3000 {
        peer.then(0, 500, "");
        assert_eq!(timed(get(&client)).await, (500, 0));
    }
    assert_eq!((peer.requests(), handle.snapshot().delay()), (3000, delay));
}

#[tokio::test(start_paused = true)]
async fn no_call_is_hedged_before_the_minimum_calls() {
    let peer = Peer::default();
    let layer = HedgeLayer::http("peer", HedgeConfig::default()).unwrap();
    let client = Client::new(layer.layer(peer.service()));
    repeat(&client, 99).await;
    peer.then(500, 200, "");
    assert_eq!(timed(get(&client)).await, (200, 500));
}

#[tokio::test(start_paused = true)]
async fn slower_service_gets_five_percent_and_a_new_delay() {
    let metrics = metrics();
    let (peer, client, handle) = warm(&metrics).await;
    for _ in 0..400 {
        peer.then(30, 200, "");
    }
    repeat(&client, 300).await;
    assert!((305..=320).contains(&peer.requests()));
    assert!(handle.snapshot().delay() > Some(30 * MS));
    assert!(metrics.changes().concat().contains("hedges_total{denied}"));
    repeat(&client, 4000).await;
    assert!(handle.snapshot().delay() < Some(11 * MS));
}

#[tokio::test(start_paused = true)]
async fn duration_of_a_loser_is_recorded() {
    let (peer, client, handle) = warm(&metrics()).await;
    peer.then(500, 200, "");
    get(&client).await.unwrap();
    handle.reconfigure(Ratio::new(0.001).unwrap()).unwrap();
    assert_eq!(handle.snapshot().delay().unwrap().as_millis(), 21);
}

#[tokio::test(start_paused = true)]
async fn slightly_too_many_slow_calls_do_not_become_the_delay() {
    let peer = Peer::default();
    let layer = HedgeLayer::http("peer", HedgeConfig::default()).unwrap();
    for _ in 0..6 {
        peer.then(900, 200, "");
    }
    repeat(&Client::new(layer.layer(peer.service())), 100).await;
    assert_eq!(layer.handle().snapshot().delay().unwrap().as_millis(), 20);
}

#[tokio::test(start_paused = true)]
async fn overload_stops_hedges_and_a_rate_limit_for_longer() {
    for (status, pause) in [(503, 15), (429, 55)] {
        let (peer, client, _) = warm(&metrics()).await;
        peer.then(1, status, "");
        get(&client).await.unwrap();
        for (wait, takes) in [(0, 500), (pause - 1, 500), (0, 21)] {
            sleep(wait * SECOND).await;
            peer.then(500, 200, "");
            assert_eq!(timed(get(&client)).await.1, takes);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_is_sent_only_if_it_can_meet_the_deadline() {
    for (left, requests) in [(5, 1), (21, 1), (22, 2)] {
        let (peer, client, _) = warm(&metrics()).await;
        peer.then(500, 200, "");
        Deadline::within(left * MS)
            .scope(get(&client))
            .await
            .unwrap();
        assert_eq!(peer.requests(), requests, "{left} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn writes_are_not_hedged_even_with_an_idempotency_key() {
    let (peer, client, _) = warm(&metrics()).await;
    for method in ["POST", "PUT", "DELETE"] {
        peer.then(500, 200, "");
        let request = http::Request::builder().method(method);
        let request = request.header("idempotency-key", "7").body(()).unwrap();
        assert_eq!(timed(client.clone().oneshot(request)).await.1, 500);
    }
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_to_the_next_call() {
    let (peer, client, handle) = warm(&metrics()).await;
    let config = HedgeConfig::default;
    for (config, takes) in [
        (config().enabled(false), 500),
        (config().min_delay(Duration::MAX), 500),
        (config().min_delay(100 * MS), 110),
        (config().min_calls(u32::MAX), 500),
    ] {
        handle.reconfigure(config).unwrap();
        peer.then(500, 200, "");
        assert_eq!(timed(get(&client)).await.1, takes);
    }
}

#[tokio::test(start_paused = true)]
async fn hedge_that_is_not_ready_does_not_delay_the_result() {
    for readiness in [Readiness::Pending, Readiness::Fail] {
        for act in [Act::answer(), Act::fail()] {
            let probe = Probe::new();
            let watch = probe.watch();
            let layer = HedgeLayer::new("peer", eager()).unwrap();
            let mut service = (layer, error::layer()).layer(probe);
            service.clone().oneshot(watch.request()).await.unwrap();
            let idle = watch.alive();
            watch.play([act.after(50 * MS)]);
            let call = service.ready().await.unwrap().call(watch.request());
            watch.readiness(readiness);
            let result = tokio::time::timeout(50 * MS, call).await.unwrap();
            assert_eq!(result.map(drop).is_ok(), act == Act::answer());
            assert_eq!((watch.calls(), watch.alive()), (2, idle));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_call_releases_both_attempts_and_the_budget() {
    let (answer, fail) = (Act::answer(), Act::fail());
    for script in [
        [Act::hang(), answer.after(MS)],
        [fail.after(5 * MS), answer.after(9 * MS)],
        [fail.after(9 * MS), fail.after(MS)],
    ] {
        let probe = Probe::new();
        let watch = probe.watch();
        let budget = Arc::new(ConcurrencyBudget::new(ConcurrencyConfig::default()).unwrap());
        let layer = HedgeLayer::new("peer", eager()).unwrap();
        let service = (layer.budget(Arc::clone(&budget)), error::layer()).layer(probe);
        for _ in 0..100 {
            service.clone().oneshot(watch.request()).await.unwrap();
        }
        let idle = watch.alive();
        let call = || {
            watch.play(script);
            service.clone().oneshot(watch.request())
        };
        drop_at_every_poll(call, |cut| {
            assert_eq!(watch.alive(), idle, "{cut:?}");
            assert_eq!((budget.calls(), budget.extras()), (0, 0), "{cut:?}");
        })
        .await;
        assert_eq!((watch.running_max(), watch.violations()), (2, vec![]));
    }
}

#[test]
fn setting_out_of_range_is_named() {
    for (config, field) in [
        (eager().share(Ratio::ZERO), "share"),
        (eager().share(Ratio::new(0.500_001).unwrap()), "share"),
        (eager().min_calls(0), "min_calls"),
        (eager().window(Duration::ZERO), "window"),
    ] {
        assert_eq!(HedgeLayer::new("peer", config).unwrap_err().field(), field);
    }
}
