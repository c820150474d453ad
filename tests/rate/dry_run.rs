//! A rate limit in a dry run decides as an enforcing one does, and lets every call pass.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use futures::FutureExt as _;
use http::{Request, StatusCode};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::rate::{Rate, RateConfig, RateKey, RateLayer, Sharing};
use mainstay::{Deadline, Kind, Rng};
use test_support::{Events, MS, Metrics, SECOND, rejection, rounds, seeds};
use tokio::task::yield_now;
use tokio::time::sleep;
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};
use tracing::{Instrument as _, Level};

use crate::http::server;
use crate::shared::{Health, MapStore};
use crate::{
    Order, OrderCost, OrderKey, OrderLayer, by_tenant, cost, layer, order, pass, rejected, service,
};

fn dry_run(config: impl Into<RateConfig>) -> RateConfig {
    config.into().trial(true)
}

/// Returns the kinds that a dry run has counted since the last reading.
fn counted(metrics: &Metrics) -> Vec<String> {
    let changes = metrics.read();
    assert!(
        changes
            .iter()
            .all(|change| change.metric != "rejections_total" && change.label != "rejected"),
        "a trial rejects nothing: {changes:?}"
    );
    changes
        .into_iter()
        .filter(|change| change.metric == "trial_rejections_total")
        .map(|change| format!("{} {}", change.label, change.by))
        .collect()
}

/// Sends a call, which must pass without a wait.
fn passes_at_once<S: Service<Order, Response = u64, Error = BoxError> + Clone>(
    service: &S,
    order: Order,
) {
    let result = service.clone().oneshot(order).now_or_never();
    assert_eq!(
        result.expect("a trial delays no call").unwrap(),
        order.tenant
    );
}

/// Sends the same random calls to both layers, and compares each decision. Halfway through, the dry
/// run ends. Adds the rejections of the enforcing layer to `kinds`.
async fn compare(
    seed: u64,
    make: impl Fn(RateConfig) -> OrderLayer,
    kinds: &mut BTreeMap<&'static str, u32>,
) {
    let rng = Rng::seeded(seed);
    let below = |end: u64| u32::try_from(rng.bits() % end).unwrap();
    let limits = [
        Rate::per_second(5 + below(20)),
        Rate::per_minute(100 + below(200)).burst(30),
    ];
    let config = RateConfig::from(limits);
    let metrics = Metrics::of("rate", "desk");
    let shadow_layer = metrics.record(|| make(dry_run(config.clone())));
    let shadow = service(&shadow_layer);
    let enforcing = service(&make(config.clone()));
    let longest_pause = 1 + u64::from(below(200));
    for call in 0..400 {
        sleep(MS * below(longest_pause)).await;
        let order = Order {
            tenant: below(4).into(),
            cost: below(9),
        };
        let deadline = Deadline::within(if below(20) == 0 {
            Duration::ZERO
        } else {
            SECOND
        });
        let expected = deadline
            .scope(async { enforcing.clone().oneshot(order).await })
            .await;
        let expected = expected
            .is_err()
            .then(|| rejection(expected).kind().label());
        if call == 200 {
            shadow_layer.handle().reconfigure(config.clone()).unwrap();
        }
        if call < 200 {
            deadline
                .scope(async { passes_at_once(&shadow, order) })
                .await;
            yield_now().await;
            let expected_counts: Vec<_> = expected.iter().map(|kind| format!("{kind} 1")).collect();
            assert_eq!(counted(&metrics), expected_counts, "call {call}");
            *kinds.entry(expected.unwrap_or("passed")).or_default() += 1;
        } else {
            let result = deadline
                .scope(async { shadow.clone().oneshot(order).await })
                .await;
            let kind = result.is_err().then(|| rejection(result).kind().label());
            assert_eq!(kind, expected, "call {call}, after the trial");
        }
    }
}

async fn compare_all(make: impl Fn(RateConfig) -> OrderLayer) {
    let mut kinds = BTreeMap::new();
    let mut all = seeds(0..rounds(200));
    for seed in &mut all {
        compare(seed, &make, &mut kinds).await;
    }
    let met: Vec<_> = kinds.keys().copied().collect();
    let every_end = [
        "cost_too_high",
        "deadline_exceeded",
        "passed",
        "rate_limited",
    ];
    assert!(!all.is_complete() || met == every_end, "{kinds:?}");
}

#[tokio::test(start_paused = true)]
async fn dry_run_counts_exactly_the_calls_that_enforcing_rejects() {
    compare_all(layer).await;
}

#[tokio::test(start_paused = true)]
async fn shared_dry_run_counts_the_calls_that_enforcing_rejects() {
    compare_all(|config| {
        // After the dry run, the store gets the used units that the process has counted, less those
        // that refill during a timeout.
        let sharing = Sharing::new(MapStore::default(), 3).timeout(Duration::from_nanos(1));
        let layer = RateLayer::shared("desk", config, sharing).unwrap();
        layer.key(by_tenant as OrderKey).cost(cost as OrderCost)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn hanging_store_delays_no_call_and_gets_bounded_work() {
    let events = Events::capture();
    let metrics = Metrics::of("rate", "desk");
    let store = MapStore::default();
    store.set(Health::Hangs);
    let service = service(&metrics.record(|| store.layer(dry_run(Rate::per_hour(30)))));
    for _ in 0..5_000 {
        passes_at_once(&service, order(1));
    }
    sleep(5 * SECOND).await;
    assert!(store.requests() <= 2_048);
    assert_eq!(
        counted(&metrics),
        ["rate_limited 4990"],
        "the share is a third of 30"
    );
    let mut warnings = events.lines();
    warnings.retain(|line| line.level == Level::WARN);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].fields.contains("the trial counts"),
        "{warnings:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn dry_run_uses_no_units_of_an_enforced_limit() {
    let store = MapStore::default();
    let enforced = service(&store.layer(Rate::per_second(10)));
    // The tenant 0 has no key.
    for (tenant, count, calls) in [(1, 10, 4), (1, 8, 500), (1, 50, 500), (0, 8, 500)] {
        let shadow = service(&store.layer(dry_run(Rate::per_second(count))));
        for _ in 0..calls {
            passes_at_once(&shadow, order(tenant));
            yield_now().await;
        }
        assert_eq!(pass(&enforced, order(tenant)).await, 10, "{count} {calls}");
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn processes_in_a_dry_run_share_one_limit() {
    let metrics = Metrics::of("rate", "desk");
    let store = MapStore::default();
    let process = |()| service(&metrics.record(|| store.layer(dry_run(Rate::per_hour(10)))));
    for process in [(); 3].map(process) {
        for _ in 0..5 {
            passes_at_once(&process, order(1));
            yield_now().await;
        }
    }
    assert_eq!(counted(&metrics), ["rate_limited 5"]);
}

#[tokio::test(start_paused = true)]
async fn responses_of_a_dry_run_have_no_rate_limit_headers() {
    let server = server(dry_run(Rate::per_hour(1)));
    for _ in 0..3 {
        let request = Request::get("/200").header("x-forwarded-for", "192.0.2.1");
        let response = server
            .clone()
            .oneshot(request.body(()).unwrap())
            .await
            .unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert!(response.headers().is_empty(), "{response:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn event_names_the_key_in_the_span_of_the_call() {
    let config = dry_run(Rate::per_hour(1));
    for layer in [layer(config.clone()), MapStore::default().layer(config)] {
        let events = Events::capture();
        for _ in 0..2 {
            let call = service(&layer).oneshot(order(7));
            call.instrument(tracing::info_span!("request"))
                .await
                .unwrap();
            yield_now().await;
        }
        let lines = events.lines();
        let [line] = &lines[..] else {
            panic!("{lines:?}")
        };
        assert_eq!((line.level, line.span), (Level::DEBUG, "request"));
        let (start, key) = line.fields.split_once(" key=").unwrap();
        let message = "message=a trial would have rejected this call";
        assert_eq!(
            start,
            format!("{message} layer=rate name=desk kind=rate_limited")
        );
        assert_eq!(
            format!("RateKey({key})"),
            format!("{:?}", RateKey::of(&7_u64))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn layer_that_is_off_counts_nothing_in_a_dry_run() {
    let metrics = Metrics::of("rate", "desk");
    let config = dry_run(Rate::per_hour(1));
    let layer = metrics.record(|| layer(config.clone()));
    layer.handle().reconfigure(config.enabled(false)).unwrap();
    for _ in 0..3 {
        passes_at_once(&service(&layer), order(1));
    }
    assert_eq!(counted(&metrics), [""; 0]);
    layer.handle().reconfigure(Rate::per_hour(1)).unwrap();
    passes_at_once(&service(&layer), order(1));
    assert_eq!(
        rejected(&service(&layer), order(1)).await.kind(),
        Kind::RateLimited
    );
}

/// Returns the number of calls of a second key that a bulkhead of 8 holds behind these limits.
fn calls_of_one_key(outer: RateConfig, inner: RateConfig, bulkhead: BulkheadConfig) -> usize {
    let bulkhead = BulkheadLayer::new("desk", bulkhead.concurrency(8)).unwrap();
    let hangs = service_fn(|_: Order| pending::<Result<(), BoxError>>());
    let mut service = (layer(outer), layer(inner), bulkhead).layer(hangs);
    drop(service.call(order(1)));
    let mut calls: Vec<_> = (0..8).map(|_| Box::pin(service.call(order(2)))).collect();
    calls.retain_mut(|call| call.now_or_never().is_none());
    calls.len()
}

#[tokio::test(start_paused = true)]
async fn key_of_a_dry_run_starts_no_limit_in_the_bulkhead() {
    let on = RateConfig::default;
    let off = || on().enabled(false);
    let bulkhead = BulkheadConfig::default;
    assert_eq!(calls_of_one_key(on(), off(), bulkhead()), 6);
    assert_eq!(calls_of_one_key(dry_run(on()), off(), bulkhead()), 8);
    assert_eq!(calls_of_one_key(dry_run(on()), on(), bulkhead()), 6);
    assert_eq!(calls_of_one_key(on(), dry_run(on()), bulkhead()), 6);
    assert_eq!(
        calls_of_one_key(dry_run(on()), off(), bulkhead().key_concurrency(3)),
        3
    );
}
