//! The start and the end of a dry run, and the settings that contradict it.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use axum::body::Body;
use futures::FutureExt as _;
use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer, SharedPermit};
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::stack::{ByHost, PartConfig, PerKeyLayer, Preset, Registry, Stack};
use mainstay::{Kind, StackError as _};
use test_support::{Events, MS, Metrics, SECOND, rejection};
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};
use tracing::Level;

use crate::file::{Folder, settings};

const OPEN: Duration = Duration::from_secs(100);

/// Settings with which one failure opens the circuit.
fn brittle() -> BreakerConfig {
    BreakerConfig::default()
        .consecutive_failures(std::num::NonZeroU32::MIN)
        .open_base(OPEN)
}

/// A service that takes a millisecond, and fails if its request is true.
fn behind(
    breaker: &BreakerLayer,
) -> impl Service<bool, Response = (), Error = BoxError, Future: Send> + Clone + Send + use<> {
    breaker.layer(service_fn(async |fails: bool| {
        sleep(MS).await;
        if fails {
            Err(BoxError::from("down"))
        } else {
            Ok(())
        }
    }))
}

#[tokio::test(start_paused = true)]
async fn reload_switches_between_dry_run_and_enforcing() {
    let folder = Folder::new();
    let registry = Registry::new();
    let rate = RateLayer::http("orders", Rate::per_hour(2)).unwrap();
    let stack = Stack::server("orders")
        .rate(rate)
        .registry(&registry)
        .build()
        .unwrap();
    let server = stack.service(service_fn(async |_: Request<String>| {
        Ok::<_, Infallible>(Response::new(Body::empty()))
    }));
    for (file, expected) in [
        ("orders.rate.trial = true", StatusCode::OK),
        ("orders.rate.trial = false", StatusCode::TOO_MANY_REQUESTS),
        ("orders.rate.trial = true", StatusCode::OK),
        (
            "# the code enforces the limit",
            StatusCode::TOO_MANY_REQUESTS,
        ),
    ] {
        registry.load(folder.write(file)).unwrap();
        for _ in 0..3 {
            let response = server
                .clone()
                .oneshot(Request::new(String::new()))
                .await
                .unwrap();
            assert_eq!(response.status(), expected, "{file}");
        }
    }
}

#[test]
fn settings_that_need_a_wait_contradict_a_dry_run() {
    let folder = Folder::new();
    let registry = Registry::new();
    let rate = RateLayer::http("orders", RateConfig::default()).unwrap();
    let _orders = Stack::server("orders")
        .rate(rate)
        .registry(&registry)
        .build()
        .unwrap();
    let _bulk = Stack::preset(Preset::Batch, "bulk")
        .registry(&registry)
        .build()
        .unwrap();
    for (table, setting, reason) in [
        ("orders.rate", "max_wait = '1s'", "`max_wait`"),
        ("orders.bulkhead", "queue = 1", "`queue`"),
        ("orders.bulkhead", "max_wait = '1s'", "`queue`"),
        ("orders.bulkhead", "adaptive = true", "`adaptive`"),
        ("bulk.bulkhead", "", "`retry.max_waiting`"),
    ] {
        let file = folder.write(format!("[{table}]\ntrial = true\n{setting}"));
        let error = registry.load(file).unwrap_err().to_string();
        let start = format!(":2:9: {table}.trial is true, but must be false");
        assert!(error.contains(&start) && error.contains(reason), "{error}");
    }
    registry
        .load(folder.write("bulk.bulkhead = { trial = true, queue = 0 }"))
        .unwrap();

    let bulkhead = BulkheadConfig::default().trial(true);
    let error = Stack::preset(Preset::Batch, "bulk")
        .bulkhead(bulkhead)
        .build()
        .unwrap_err();
    assert_eq!(error.field(), "trial");
}

#[test]
fn preset_in_a_file_keeps_the_dry_run_of_the_code() {
    let folder = Folder::new();
    let registry = Registry::new();
    let bank = Stack::client("bank")
        .breaker(BreakerConfig::default().trial(true))
        .registry(&registry)
        .build()
        .unwrap();
    for (file, is_dry_run) in [
        ("bank.preset = 'critical'", true),
        (
            "bank = { preset = 'critical', breaker.trial = false }",
            false,
        ),
    ] {
        registry.load(folder.write(file)).unwrap();
        let PartConfig::Breaker(config) = settings(bank.handle(), "breaker") else {
            panic!("a client has a breaker");
        };
        assert_eq!(config.clone().trial(is_dry_run), config, "{file}");
    }
}

#[test]
fn settings_without_a_dry_run_are_written_with_it_off() {
    let all: [PartConfig; 3] = [
        RateConfig::default().into(),
        BulkheadConfig::default().into(),
        BreakerConfig::default().into(),
    ];
    let written = serde_json::to_string(&all).unwrap();
    assert_eq!(written.matches(r#""trial":false"#).count(), 3, "{written}");
}

#[tokio::test(start_paused = true)]
async fn call_without_a_permit_releases_none_after_the_dry_run() {
    let config = BulkheadConfig::from(1);
    let layer = BulkheadLayer::new("a", config.clone().trial(true)).unwrap();
    let mut service = layer.layer(service_fn(|()| pending::<Result<(), BoxError>>()));
    let admitted = service.call(());
    let mut tolerated = Box::pin(service.call(()));
    layer.handle().reconfigure(config).unwrap();
    assert!((&mut tolerated).now_or_never().is_none());
    drop(tolerated);
    assert_eq!(rejection(service.call(()).await).kind(), Kind::BulkheadFull);
    drop(admitted);
    assert_eq!(layer.handle().in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn waiting_call_stays_queued_when_a_dry_run_begins() {
    let layer = BulkheadLayer::new("a", BulkheadConfig::from(1).queue(1)).unwrap();
    let mut service = layer.layer(service_fn(async |time| {
        sleep(time).await;
        Ok::<_, BoxError>(())
    }));
    let began = Instant::now();
    let first = tokio::spawn(service.call(500 * MS));
    let waiting = tokio::spawn(service.call(MS));
    layer
        .handle()
        .reconfigure(BulkheadConfig::from(1).trial(true))
        .unwrap();
    service.call(MS).await.unwrap();
    assert_eq!(began.elapsed(), MS);
    first.await.unwrap().unwrap();
    waiting.await.unwrap().unwrap();
    assert_eq!(layer.handle().in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn handler_finds_a_permit_also_above_the_limit() {
    let stack = Stack::server("a")
        .bulkhead(BulkheadConfig::from(1).trial(true))
        .build()
        .unwrap();
    let server = stack.service(service_fn(async |request: Request<String>| {
        let _kept = request
            .extensions()
            .get::<SharedPermit>()
            .unwrap()
            .clone()
            .keep();
        sleep(SECOND).await;
        Ok::<_, Infallible>(Response::new(Body::empty()))
    }));
    let calls = (0..3).map(|_| server.clone().oneshot(Request::new(String::new())));
    for response in futures::future::join_all(calls).await {
        assert_eq!(response.unwrap().status(), StatusCode::OK);
    }
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_a_call_that_only_a_dry_run_admits() {
    let bulkhead = BulkheadConfig::from(1).trial(true);
    let breaker = brittle().trial(true);
    let stack = Stack::plain_client("a")
        .bulkhead(bulkhead)
        .breaker(breaker)
        .without_retry()
        .without_timeout()
        .deadline(SECOND)
        .build()
        .unwrap();
    stack.run(async || Err::<(), _>("down")).await.unwrap_err();
    let began = Instant::now();
    let calls = (0..3).map(|_| stack.run(pending::<Result<(), &str>>));
    for result in futures::future::join_all(calls).await {
        assert_eq!(
            result.unwrap_err().rejection().unwrap().kind(),
            Kind::DeadlineExceeded
        );
    }
    assert_eq!(began.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn circuit_that_would_be_open_opens_when_the_dry_run_ends() {
    let events = Events::capture();
    let metrics = Metrics::of("breaker", "a");
    let layer = metrics.record(|| BreakerLayer::new("a", brittle().trial(true)).unwrap());
    let watch = layer.handle().watch();
    let open_circuits = || metrics.totals()["breaker_state open"].to_string();
    let openings = || {
        events
            .lines()
            .iter()
            .filter(|line| line.level == Level::WARN && line.fields.contains("circuit opened"))
            .count()
    };
    behind(&layer).oneshot(true).await.unwrap_err();
    let in_flight = behind(&layer).ready().await.unwrap().call(false);
    assert_eq!((watch.state(), openings()), (State::Closed, 0));

    layer.handle().reconfigure(brittle()).unwrap();
    in_flight.await.unwrap();
    let rejected = rejection(behind(&layer).oneshot(false).await);
    assert!(rejected.retry_after().unwrap() > OPEN / 2);
    assert_eq!((watch.state(), openings()), (State::Open, 1));
    assert_eq!(open_circuits(), "1");

    layer.handle().reconfigure(brittle().trial(true)).unwrap();
    behind(&layer).oneshot(false).await.unwrap();
    assert_eq!(watch.state(), State::Closed);
    assert_eq!(open_circuits(), "0");
    drop(layer);
    assert_eq!(metrics.totals()["breaker_state closed"].to_string(), "0");
}

#[tokio::test(start_paused = true)]
async fn probe_in_flight_closes_the_circuit_after_a_switch() {
    for is_dry_run in [true, false] {
        let layer = BreakerLayer::new("a", brittle().trial(is_dry_run)).unwrap();
        behind(&layer).oneshot(true).await.unwrap_err();
        sleep(OPEN).await;
        let probe = behind(&layer).ready().await.unwrap().call(false);
        layer
            .handle()
            .reconfigure(brittle().trial(!is_dry_run))
            .unwrap();
        probe.await.unwrap();
        let snapshot = layer.handle().snapshot();
        assert_eq!(
            snapshot.trial_state().unwrap_or(snapshot.state()),
            State::Closed
        );
        assert_eq!(layer.handle().watch().state(), State::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn dry_run_wakes_a_service_that_waits_for_its_circuit() {
    let layer = BreakerLayer::new("a", brittle())
        .unwrap()
        .not_ready_while_open();
    behind(&layer).oneshot(true).await.unwrap_err();
    let began = Instant::now();
    let waiting = tokio::spawn(behind(&layer).oneshot(false));
    sleep(SECOND).await;
    assert!(!waiting.is_finished());
    layer.handle().reconfigure(brittle().trial(true)).unwrap();
    waiting.await.unwrap().unwrap();
    assert_eq!(began.elapsed(), SECOND + MS);
}

#[tokio::test(start_paused = true)]
async fn inner_service_that_was_not_polled_is_not_called() {
    let layer = BreakerLayer::new("a", brittle()).unwrap();
    behind(&layer).oneshot(true).await.unwrap_err();
    let mut service = behind(&layer);
    service.ready().await.unwrap();
    layer.handle().reconfigure(brittle().trial(true)).unwrap();
    assert_eq!(
        rejection(service.call(false).await).kind(),
        Kind::CircuitOpen
    );
}

#[tokio::test(start_paused = true)]
async fn handle_opens_a_circuit_in_a_dry_run_too() {
    let layer = BreakerLayer::new("a", brittle().trial(true)).unwrap();
    let handle = layer.handle();
    let is_rejected = async |fails| {
        let result = behind(&layer).oneshot(fails).await;
        result.is_err_and(|error| error.rejection().is_some())
    };
    assert!(!is_rejected(true).await);
    handle.force_open();
    handle.reconfigure(brittle().trial(true)).unwrap();
    assert!(is_rejected(false).await);
    assert_eq!(handle.watch().state(), State::ForcedOpen);

    handle.open_for(SECOND);
    assert!(is_rejected(false).await);
    assert_eq!(handle.watch().state(), State::Open);
    sleep(SECOND).await;
    assert!(!is_rejected(true).await, "the probe");
    assert!(!is_rejected(false).await, "the trial has resumed");
    assert_eq!(handle.watch().state(), State::Closed);
    assert_eq!(handle.snapshot().trial_state(), Some(State::Open));
}

#[tokio::test(start_paused = true)]
async fn circuit_in_a_dry_run_keeps_no_other_key_out() {
    for (is_dry_run, expected) in [(false, "old"), (true, "new")] {
        let breaker = brittle().open_base(100 * OPEN).trial(is_dry_run);
        let make = move |host| Stack::client(host).breaker(breaker.clone()).build();
        let keys = PerKeyLayer::new("hosts", ByHost, 1, make).unwrap();
        let client = keys.layer(service_fn(async |_: Request<String>| {
            let response = Response::builder().status(500).body(String::new());
            Ok::<_, Infallible>(response.unwrap())
        }));
        for host in ["old", "new"] {
            let request = Request::get(format!("http://{host}/")).body(String::new());
            drop(client.clone().oneshot(request.unwrap()).await);
            sleep(OPEN).await;
        }
        let listed: Vec<_> = keys
            .handle()
            .keys()
            .into_iter()
            .map(|(key, _)| key.to_string())
            .collect();
        assert_eq!(listed, [expected]);
    }
}
