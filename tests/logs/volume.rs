//! The number of lines stays bounded, and a filter can turn them off.

use std::io;
use std::sync::{Arc, Mutex};

use futures::FutureExt as _;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::rate::{RateConfig, RateLayer};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Name, Rate};
use test_support::{Events, MS, SECOND, passes_in_own_process};
use tokio::time::sleep;
use tower::{Layer as _, ServiceExt as _};

use crate::fixtures::{Work, assert_logged, burst, get, lines, name, work};

async fn time_out(name: Name, calls: usize) {
    burst(TimeoutLayer::new(name, MS).unwrap(), calls).await;
}

#[tokio::test(start_paused = true)]
async fn layer_logs_each_power_of_ten_in_a_period() {
    let events = Events::capture();
    let layer = TimeoutLayer::new(name(), MS).unwrap();
    for (calls, expected) in [(1, 1), (8, 1), (1, 2), (89, 2), (1, 3), (1, 3)] {
        burst(&layer, calls).await;
        assert_eq!(lines(&events).len(), expected);
    }
    assert_logged(&events, "timeout (100 times within 10 minutes): ");
    for (seconds, expected) in [(595, 3), (10, 4), (10, 4)] {
        sleep(seconds * SECOND).await;
        burst(&layer, 1).await;
        assert_eq!(lines(&events).len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn many_layers_log_few_lines_and_hide_no_other_burst() {
    if passes_in_own_process("volume::many_layers_log_few_lines_and_hide_no_other_burst") {
        return;
    }
    let for_each_request = name();
    // These lines have no subscriber, so they must not count.
    for _ in 0..200 {
        time_out(for_each_request.clone(), 1).await;
    }
    let events = Events::capture();
    for _ in 0..200 {
        time_out(for_each_request.clone(), 1).await;
        time_out(name().in_family("hosts"), 1).await;
    }
    assert_eq!(lines(&events).len(), 5 + 5);
    assert_logged(&events, "similar lines are left out for up to 10 minutes");
    for _ in 0..10_000 {
        time_out(name(), 1).await;
    }
    assert_eq!(lines(&events).len(), 100);

    time_out(name(), 10).await;
    burst(BulkheadLayer::new(name(), 1).unwrap(), 2).await;
    assert_eq!(lines(&events).len(), 102);
    sleep(600 * SECOND).await;
    time_out(for_each_request, 1).await;
    assert_eq!(lines(&events).len(), 103);
}

#[tokio::test(start_paused = true)]
async fn dry_run_logs_no_rejection() {
    let rate = RateLayer::new(name(), RateConfig::from(Rate::per_day(1)).trial(true)).unwrap();
    let bulkhead = BulkheadLayer::new(name(), BulkheadConfig::from(1).trial(true)).unwrap();
    let events = Events::capture();
    assert_eq!(burst((rate, bulkhead), 20).await, None);
    assert_eq!(lines(&events), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn shipper_with_a_layer_for_each_send_stops_feeding_itself() {
    let events = Events::capture();
    let name = name();
    let mut sends = 0;
    while sends <= lines(&events).len() {
        time_out(name.clone(), 1).await;
        sleep(90 * SECOND).await;
        sends += 1;
        assert!(sends < 10);
    }
}

/// Sends each line through a layer while it holds its own mutex.
struct Shipper {
    service: Work,
    writes: Mutex<u32>,
    deadlocks: Mutex<u32>,
}

impl io::Write for &Shipper {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.writes.try_lock() {
            Ok(mut writes) => {
                *writes += 1;
                self.service.clone().oneshot(get()).now_or_never();
            }
            Err(_) => *self.deadlocks.lock().unwrap() += 1,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Only a global subscriber is entered again by its own events.
#[tokio::test(start_paused = true)]
async fn filter_keeps_rejections_from_a_writer_that_is_limited() {
    if passes_in_own_process("volume::filter_keeps_rejections_from_a_writer_that_is_limited") {
        return;
    }
    let shipper = Arc::new(Shipper {
        service: Work::new(
            RateLayer::new(name(), Rate::per_day(1))
                .unwrap()
                .layer(work()),
        ),
        writes: Mutex::default(),
        deadlocks: Mutex::default(),
    });
    tracing_subscriber::fmt()
        .with_env_filter("info,mainstay::telemetry::recurring=off")
        .with_writer(Arc::clone(&shipper))
        .init();
    for _ in 0..3 {
        tracing::info!("an order arrived");
    }
    assert_eq!(*shipper.writes.lock().unwrap(), 3);
    assert_eq!(*shipper.deadlocks.lock().unwrap(), 0);
}
