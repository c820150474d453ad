//! The adaptive limit in the layer. `tests/traffic/limits` tests its rule.

use std::future::pending;

use futures::future::join_all;
use mainstay::Rng;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::http::{ByStatus, UntilBodyEnd};
use mainstay::timeout::TimeoutLayer;
use test_support::{MS, Metrics, SECOND, seeds, short_or};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

fn config() -> BulkheadConfig {
    BulkheadConfig::from(100).adaptive(true)
}

fn layer() -> BulkheadLayer {
    BulkheadLayer::new("peer", config()).unwrap()
}

async fn respond(status: u16) -> Result<http::Response<String>, BoxError> {
    sleep(10 * MS).await;
    Ok(http::Response::builder()
        .status(status)
        .body("text".into())?)
}

/// Sends 60 rounds of 40 calls. Returns the number of responses in the last round.
async fn load(service: impl Service<u16> + Clone, status: u16) -> usize {
    let mut responses = 0;
    for _ in 0..60 {
        let calls = (0..40).map(|_| async { service.clone().oneshot(status).await.is_ok() });
        responses = join_all(calls).await.into_iter().filter(|ok| *ok).count();
        sleep(50 * MS).await;
    }
    responses
}

#[tokio::test(start_paused = true)]
async fn only_overloads_lower_the_limit_and_it_recovers() {
    let layer = layer().classify(ByStatus);
    for (status, responses, limit) in [(500, 40, 100), (429, 40, 100), (503, 8, 8), (200, 40, 80)] {
        assert_eq!(
            load(layer.layer(service_fn(respond)), status).await,
            responses
        );
        assert_eq!(layer.handle().limit(), limit, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn limit_returns_after_a_minute_without_calls() {
    for (idle, responses) in [(54, 8), (60, 100)] {
        let service = layer().classify(ByStatus).layer(service_fn(respond));
        load(service.clone(), 503).await;
        sleep(idle * SECOND).await;
        let burst = join_all((0..100).map(|_| service.clone().oneshot(200))).await;
        assert_eq!(burst.iter().flatten().count(), responses);
    }
}

#[tokio::test(start_paused = true)]
async fn quiet_client_never_lowers_the_limit() {
    let layer = layer().classify(ByStatus);
    let service = layer.layer(service_fn(respond));
    for _ in 0..300 {
        service.clone().oneshot(503).await.unwrap();
        assert_eq!(layer.handle().limit(), 100);
        sleep(2 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_counts_only_inside_the_bulkhead() {
    let (layer, limit) = (layer(), TimeoutLayer::new("peer", SECOND).unwrap());
    let hangs = service_fn(|_| pending::<Result<(), BoxError>>());
    load((&limit, &layer).layer(hangs), 0).await;
    assert_eq!(layer.handle().limit(), 100);
    load((&layer, &limit).layer(hangs), 0).await;
    assert_eq!(layer.handle().limit(), 8);
}

#[tokio::test(start_paused = true)]
async fn new_settings_keep_the_limit_and_the_gauge_follows_it() {
    let metrics = Metrics::of("bulkhead", "peer");
    let layer = metrics.record(layer).classify(ByStatus);
    let gauge = || metrics.value("mainstay_bulkhead_limit", None).to_string();
    load(layer.layer(service_fn(respond)), 503).await;
    for (config, limit, shown) in [
        (config().queue(5), 8, "8"),
        (config().min_concurrency(20), 20, "20"),
        (config().concurrency(3), 3, "3"),
        (config().adaptive(false), 100, "0"),
        (config().enabled(false), 100, "0"),
        (config(), 100, "100"),
    ] {
        layer.handle().reconfigure(config).unwrap();
        assert_eq!((layer.handle().limit(), &*gauge()), (limit, shown));
    }
    drop(layer);
    assert_eq!(gauge(), "0");
    let wrong = config().min_concurrency(0).validate();
    assert_eq!(wrong.unwrap_err().field(), "min_concurrency");
}

#[tokio::test(start_paused = true)]
async fn gauge_of_permits_follows_a_fixed_or_an_adaptive_limit() {
    let metrics = Metrics::of("bulkhead", "peer");
    let layer = metrics
        .record(|| BulkheadLayer::http("peer", 7))
        .unwrap()
        .context(mainstay::context::Ambient)
        .hold(mainstay::bulkhead::UntilResponse)
        .classify(ByStatus);
    let gauge = || metrics.value("mainstay_bulkhead_permits", None).to_string();
    assert_eq!(gauge(), "7");
    layer.handle().resize(9).unwrap();
    assert_eq!(gauge(), "9");
    layer.handle().reconfigure(config()).unwrap();
    load(layer.layer(service_fn(respond)), 503).await;
    assert_eq!(gauge(), "8");
    layer.handle().reconfigure(config().enabled(false)).unwrap();
    assert_eq!(gauge(), "100");
    drop(layer);
    assert_eq!(gauge(), "0");
}

#[tokio::test(start_paused = true)]
async fn open_streams_cannot_keep_the_limit_low() {
    let layer = layer().classify(ByStatus).hold(UntilBodyEnd);
    let service = layer.layer(service_fn(respond));
    load(service.clone(), 503).await;
    let mut streams = Vec::new();
    for _ in 0..300 {
        streams.extend(service.clone().oneshot(200).await);
        sleep(100 * MS).await;
    }
    assert_eq!(streams.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn changing_limit_loses_no_permit() {
    for seed in seeds(0..short_or(1, 5)) {
        let layer = BulkheadLayer::new("peer", config().queue(20)).unwrap();
        let (rng, workers) = (Rng::seeded(seed), Semaphore::new(5));
        let service = layer.layer(service_fn(|status| {
            let worker = workers.acquire();
            async move {
                let _worker = worker.await?;
                respond(status).await
            }
        }));
        join_all((0..3000).map(|_| async {
            sleep(rng.duration(MS..=4 * SECOND)).await;
            let call = service.clone().oneshot(200);
            drop(timeout(rng.duration(MS..=SECOND), call).await);
        }))
        .await;
        let after = layer.handle().snapshot();
        assert!(after.limit() < 100);
        assert_eq!((after.in_flight(), after.waiting()), (0, 0));
        let calls: Vec<_> = (0..100).map(|_| service.clone().call(200)).collect();
        assert_eq!(layer.handle().in_flight(), layer.handle().limit());
        drop(calls);
    }
}

#[tokio::test(start_paused = true)]
async fn limit_returns_although_rare_calls_or_bursts_continue() {
    for (calls, every) in [(1, 5), (1, 1), (100, 20)] {
        let layer = layer().classify(ByStatus);
        let service = layer.layer(service_fn(respond));
        assert_eq!(load(service.clone(), 503).await, 8);
        let burst = |calls| join_all((0..calls).map(|_| service.clone().oneshot(200)));
        for _ in 0..60 / every {
            burst(calls).await;
            sleep(every * SECOND).await;
        }
        let successes = burst(100).await.iter().flatten().count();
        assert_eq!(successes, 100, "after {calls} calls every {every} s");
    }
}

#[tokio::test(start_paused = true)]
async fn limit_holds_in_a_lasting_overload_of_long_calls() {
    let workers = Semaphore::new(20);
    let work = async |()| {
        let began = tokio::time::Instant::now();
        let _worker = workers.acquire().await?;
        sleep(10 * SECOND).await;
        Ok::<_, BoxError>(began.elapsed())
    };
    let config = BulkheadConfig::default().adaptive(true);
    let layer = BulkheadLayer::new("peer", config).unwrap();
    let service = layer.layer(service_fn(&work));
    let mut calls = futures::stream::FuturesOrdered::new();
    for nth in 0..6000 {
        let start = 333 * MS * nth + 1667 * MS * nth.min(300);
        let service = service.clone();
        calls.push_back(async move {
            sleep(start).await;
            service.oneshot(()).await
        });
    }
    let results: Vec<_> = futures::StreamExt::collect(calls).await;
    let succeeded = results[4000..].iter().flatten();
    let mean = succeeded.clone().sum::<std::time::Duration>() / succeeded.map(|_| 1).sum();
    assert!(mean < 35 * SECOND, "{mean:?}");
}
