//! Metrics of the bulkhead.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mainstay::bulkhead::BulkheadLayer;
use mainstay::stack::{PerKeyLayer, Stack};
use mainstay::{Deadline, Name};
use test_support::{Metrics, SECOND};
use tokio::time::{Instant, advance};
use tower::{Layer, Service};

use crate::fixtures::{PANICS_IN_CALL, PANICS_IN_FUTURE, TestBulkhead, config, is_pending, poll};
use crate::inner::strict;

/// A test bulkhead, and the metrics that it has recorded.
struct Recorded {
    layer: BulkheadLayer,
    bulkhead: TestBulkhead,
    metrics: Metrics,
}

impl Recorded {
    fn new(concurrency: u32, queue: u32) -> Self {
        let metrics = Metrics::of("bulkhead", "desk");
        let config = config(concurrency, queue);
        let layer = metrics.record(|| BulkheadLayer::new("desk", config).unwrap());
        Self {
            bulkhead: TestBulkhead::over(layer.clone()),
            layer,
            metrics,
        }
    }

    /// Checks all metrics that are not zero, by name and own label.
    fn assert_shows(&self, expected: &[(&str, f64)]) {
        let totals = self.metrics.totals();
        let shown = totals
            .iter()
            .map(|(series, value)| (series.as_str(), *value));
        let shown = shown.filter(|(_, value)| *value != 0.0);
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn running_waiting_and_rejected_calls_are_counted() {
    let mut recorded = Recorded::new(1, 2);
    let bulkhead = &mut recorded.bulkhead;
    let (reply, mut running) = bulkhead.call();
    let (failure, mut waits) = bulkhead.call();
    let (_, mut late) = bulkhead.call();
    let _full = bulkhead.call();
    assert!(is_pending(&mut running) && is_pending(&mut waits) && is_pending(&mut late));
    recorded.assert_shows(&[
        ("bulkhead_in_flight", 1.0),
        ("bulkhead_permits", 1.0),
        ("bulkhead_waiting", 2.0),
        ("calls_total rejected", 1.0),
        ("rejections_total bulkhead_full", 1.0),
    ]);

    advance(SECOND / 4).await;
    reply.send(Ok(0)).unwrap();
    assert!(poll(&mut running).is_ready());
    assert!(is_pending(&mut waits));
    recorded.assert_shows(&[
        ("bulkhead_in_flight", 1.0),
        ("bulkhead_permits", 1.0),
        ("bulkhead_wait_seconds", 0.25),
        ("bulkhead_waiting", 1.0),
        ("calls_total ok", 1.0),
        ("calls_total rejected", 1.0),
        ("rejections_total bulkhead_full", 1.0),
    ]);

    advance(SECOND * 3 / 4).await;
    assert!(poll(&mut late).is_ready());
    failure.send(Err("no".into())).unwrap();
    assert!(poll(&mut waits).is_ready());
    recorded.assert_shows(&[
        ("bulkhead_permits", 1.0),
        ("bulkhead_wait_seconds", 1.25),
        ("calls_total error", 1.0),
        ("calls_total ok", 1.0),
        ("calls_total rejected", 2.0),
        ("rejections_total bulkhead_full", 1.0),
        ("rejections_total queue_timeout", 1.0),
    ]);
}

#[tokio::test(start_paused = true)]
async fn dropped_and_panicked_calls_count_as_cancelled_once() {
    let mut recorded = Recorded::new(2, 3);
    let bulkhead = &mut recorded.bulkhead;
    let mut polled = bulkhead.call();
    assert!(is_pending(&mut polled.1));
    catch_unwind(AssertUnwindSafe(|| drop(bulkhead.call_as(PANICS_IN_CALL)))).unwrap_err();
    let (_, mut panics) = bulkhead.call_as(PANICS_IN_FUTURE);
    catch_unwind(AssertUnwindSafe(|| drop(poll(&mut panics)))).unwrap_err();
    let (waits, mut granted, unpolled) = (bulkhead.call(), bulkhead.call(), bulkhead.call());
    assert!(is_pending(&mut granted.1));
    drop(waits);
    drop(panics);
    drop((granted, unpolled, polled));
    recorded.assert_shows(&[("bulkhead_permits", 2.0), ("calls_total cancelled", 6.0)]);

    let bulkhead = &mut recorded.bulkhead;
    drop(bulkhead.call_by(Deadline::at(Instant::now())).await);
    recorded.assert_shows(&[
        ("bulkhead_permits", 2.0),
        ("calls_total cancelled", 6.0),
        ("calls_total rejected", 1.0),
        ("rejections_total deadline_exceeded", 1.0),
    ]);
}

#[tokio::test(start_paused = true)]
async fn readiness_failure_always_counts_as_an_error() {
    let recorded = Recorded::new(1, 1);
    let inner = strict(1);
    let failures = Arc::clone(&inner.failures);
    let mut service = recorded.layer.layer(inner);
    service.call(()).await.unwrap_err();
    recorded.assert_shows(&[("bulkhead_permits", 1.0), ("calls_total error", 1.0)]);

    let (admitted, queued) = (service.call(()), service.call(()));
    failures.store(2, Ordering::Relaxed);
    admitted.await.unwrap_err();
    queued.await.unwrap_err();
    recorded.assert_shows(&[("bulkhead_permits", 1.0), ("calls_total error", 3.0)]);
}

#[tokio::test(start_paused = true)]
async fn timed_layer_records_durations_including_the_wait() {
    let metrics = Metrics::of("bulkhead", "desk");
    let layer =
        metrics.record(|| BulkheadLayer::new(Name::from("desk").timed(), config(1, 1)).unwrap());
    let mut bulkhead = TestBulkhead::over(layer);
    let (_, cancelled) = bulkhead.call();
    let (reply, mut waits) = bulkhead.call();
    assert!(is_pending(&mut waits));
    advance(SECOND / 4).await;
    drop(cancelled);
    reply.send(Ok(0)).unwrap();
    assert!(poll(&mut waits).is_ready());

    assert_eq!(metrics.durations(), [0.25]);
}

#[tokio::test(start_paused = true)]
async fn permits_of_one_name_add_up_until_a_layer_is_dropped() {
    let metrics = Metrics::of("bulkhead", "desk");
    let permits = || metrics.value("mainstay_bulkhead_permits", None).to_string();
    let single = metrics.record(|| BulkheadLayer::new("desk", 4).unwrap());
    assert_eq!(permits(), "4");
    let namesake = metrics.record(|| BulkheadLayer::http("desk", 2).unwrap());
    assert_eq!(permits(), "6");
    let builder = metrics.record(|| Stack::plain_client("desk").bulkhead(10));
    assert_eq!(permits(), "16");
    drop((single, namesake, builder));
    assert_eq!(permits(), "0");
}

#[tokio::test(start_paused = true)]
async fn permits_of_a_family_include_its_overflow_stack() {
    let metrics = Metrics::of("bulkhead", "desk");
    let permits = || metrics.value("mainstay_bulkhead_permits", None).to_string();
    let stack = |host| Stack::client(host).bulkhead(10).build();
    let _hosts = metrics.record(|| PerKeyLayer::per_host("desk", stack).unwrap());
    assert_eq!(permits(), "10");
}
