//! The cost of a healthy call.

use std::future::{Ready, ready};
use std::hint::black_box;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tower::{Service, service_fn};

use crate::fixtures::{Act, Fleet, WORKS, boxed, get};

/// Returns a function that makes 1,000 calls.
fn calls(endpoints: u32) -> impl FnMut() {
    let service = service_fn(|()| -> Ready<Result<(), ()>> { ready(Ok(())) });
    let endpoints = (0..endpoints).map(|number| Endpoint::new(number.to_string(), service));
    let mut pool = Balance::new("stock", endpoints, BalanceConfig::default()).unwrap();
    move || (0..1000).for_each(|_| assert!(black_box(pool.call(()).now_or_never()).is_some()))
}

#[test]
fn healthy_call_allocates_nothing() {
    let mut calls = calls(100);
    calls();
    assert_eq!(allocation_counter::measure(&mut calls).count_total, 0);
}

#[test]
#[ignore = "measures real time; `.ci/run balance` runs it"]
#[expect(clippy::disallowed_methods, reason = "measures real time")]
fn call_costs_the_same_with_3_and_100_endpoints() {
    let mut both = [3, 100].map(|endpoints| (calls(endpoints), Duration::MAX));
    // The quickest of many short rounds is one that nothing has interrupted.
    for _ in 0..500 {
        for (calls, quickest) in &mut both {
            let start = std::time::Instant::now();
            calls();
            *quickest = start.elapsed().min(*quickest);
        }
    }
    let ratio = both[1].1.div_duration_f64(both[0].1);
    println!(
        "100 endpoints cost {ratio:.2} times as much as 3 ({:?} for 1,000 calls)",
        both[0].1
    );
    assert!(ratio <= 1.2);
}

/// Counts the registrations of gauges.
#[derive(Default)]
struct Registrations(AtomicU32);

impl Recorder for Registrations {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        self.0.fetch_add(1, Ordering::Relaxed);
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "a series is idle after 250 ms of real time"
)]
fn call_after_an_idle_time_publishes_only_its_own_gauge() {
    let recorder = Registrations::default();
    let _current = metrics::set_default_local_recorder(&recorder);
    let fleet = Fleet::new([Act::Takes(Duration::ZERO); 250]);
    let client = boxed(fleet.pool());
    recorder.0.store(0, Ordering::Relaxed);
    std::thread::sleep(Duration::from_millis(300));
    get(&client, 0).now_or_never().unwrap();
    assert!(recorder.0.load(Ordering::Relaxed) <= 1);
}

#[test]
fn work_for_weights_grows_no_faster_than_the_list() {
    let [few, many] = [100, 1000].map(|size| {
        let handle = Fleet::new(vec![WORKS; size]).pool().handle();
        let weigh = |config: BalanceConfig, number| config.weight(format!("e{number}"), 5);
        let config = (0..size).fold(BalanceConfig::default(), weigh);
        allocation_counter::measure(|| handle.reconfigure(config).unwrap()).count_total
    });
    assert!(many < 15 * few, "{many} and {few}");
}
