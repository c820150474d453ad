//! Metrics and events of the fencing layer.

use mainstay::Name;
use mainstay::coordination::{FencingGate, FencingLayer, OnMissing};
use mainstay::test_util::{Act, Stepper};
use test_support::{Events, Metrics};

use super::fixtures::{Ordered, call, ledger, request_of_term, request_with, resource};

#[tokio::test(start_paused = true)]
async fn each_call_is_counted_once_and_gauges_return_to_zero() {
    let metrics = Metrics::of("fencing", "ledger");
    let gate = FencingGate::in_memory(None);
    let layer = || ledger(&gate).on_missing(OnMissing::Pass);
    let (service, watch) = metrics.record(|| resource(layer()));

    watch.play([Act::hang()]);
    let mut old = Stepper::new(call(&service, request_of_term(1)));
    assert!(old.step().is_pending());
    assert_eq!(metrics.changes(), ["fencing_in_flight 1"]);
    let mut new = Stepper::new(call(&service, request_of_term(2)));
    assert!(new.step().is_pending());
    assert_eq!(metrics.changes(), ["fencing_waiting 1"]);
    watch.release();
    assert!(old.step().is_ready() && new.step().is_ready());
    let ended = [
        "calls_total{ok} 2",
        "fencing_in_flight -1",
        "fencing_wait_seconds x1",
        "fencing_waiting -1",
    ];
    assert_eq!(metrics.changes(), ended);

    drop(call(&service, request_of_term(1)).await);
    drop(call(&service, request_with(["x"])).await);
    let rejected = [
        "calls_total{rejected} 2",
        "rejections_total{stale_token} 1",
        "rejections_total{token_malformed} 1",
    ];
    assert_eq!(metrics.changes(), rejected);

    watch.play([Act::fail(), Act::hang()]);
    drop(call(&service, request_with([])).await);
    let mut dropped = Stepper::new(call(&service, request_of_term(2)));
    assert!(dropped.step().is_pending());
    drop(dropped);
    let ended = [
        "calls_total{cancelled} 1",
        "calls_total{error} 1",
        "fencing_unfenced_total 1",
    ];
    assert_eq!(metrics.changes(), ended);
}

#[tokio::test]
async fn rejected_and_cancelled_waits_are_counted() {
    let metrics = Metrics::of("fencing", "ledger");
    let (gate, orders) = Ordered::gate();
    let (service, _) = metrics.record(|| resource(ledger(&gate)));
    let mut leaves = Box::pin(call(&service, request_of_term(1)));
    assert!(futures::poll!(&mut leaves).is_pending());
    drop(leaves);
    assert_eq!(metrics.changes(), ["calls_total{cancelled} 1"]);
    // The next call waits for the same record. Once that has failed, a call would start another.
    let mut waits = Box::pin(call(&service, request_of_term(1)));
    assert!(futures::poll!(&mut waits).is_pending());
    orders.send(false).unwrap();
    drop(waits.await);
    drop(call(&service, request_with([])).await);
    let rejected = [
        "calls_total{rejected} 2",
        "fencing_wait_seconds x1",
        "rejections_total{term_unrecorded} 1",
        "rejections_total{token_missing} 1",
    ];
    assert_eq!(metrics.changes(), rejected);
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_one_duration_per_completed_call() {
    let metrics = Metrics::of("fencing", "ledger");
    let (service, watch) = metrics.record(|| {
        let name = Name::from("ledger").timed();
        resource(FencingLayer::new(name, FencingGate::in_memory(None)))
    });
    drop(call(&service, request_of_term(2)).await);
    drop(call(&service, request_of_term(1)).await);
    watch.play([Act::hang()]);
    let mut cancelled = Stepper::new(call(&service, request_of_term(2)));
    assert!(cancelled.step().is_pending());
    drop(cancelled);
    let durations = metrics.changes();
    let expected = "call_duration_seconds x1".to_owned();
    assert!(durations.contains(&expected), "{durations:?}");
}

#[tokio::test]
async fn only_first_stale_token_after_each_new_term_is_logged() {
    let events = Events::capture();
    let gate = FencingGate::in_memory(None);
    let (service, _) = resource(ledger(&gate));
    for number in [1, 3, 2, 1, 2, 3, 7, 3, 7, 1] {
        drop(call(&service, request_of_term(number)).await);
    }
    let mut lines = events.fields();
    lines.retain(|line| !line.starts_with("message=rejected a call"));
    let expected = [
        "token 2 is stale: the highest token seen is 3",
        "token 3 is stale: the highest token seen is 7",
    ];
    let expected = expected.map(|detail| {
        format!("message=stale token rejected layer=fencing name=ledger detail={detail}")
    });
    assert_eq!(lines, expected);
}
