//! Handlers that compute, on a real runtime. They move the paused clock without yielding.

use std::time::Duration;

use axum::Router;
use axum::routing::get;
use futures::FutureExt as _;
use futures::future::join_all;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::deadline::DeadlineServerConfig;
use mainstay::stack::{Registry, Stack};
use test_support::{MS, Metrics, SECOND, runtime};
use tokio::runtime::Handle;
use tower::ServiceExt as _;

use crate::{page, request, send};

const HALF_A_SECOND: (&str, &str) = ("x-request-timeout-ms", "500");

fn app(config: BulkheadConfig) -> Router {
    listed(config, &Registry::new())
}

fn listed(config: BulkheadConfig, registry: &Registry) -> Router {
    let compute = |time: Duration| {
        get(async move || {
            tokio::time::advance(time)
                .now_or_never()
                .unwrap_or_default();
        })
    };
    let trusting = DeadlineServerConfig::default().trust_priority(true);
    let stack = Stack::server("api")
        .read_deadline()
        .deadline(trusting)
        .bulkhead(config);
    Router::new()
        .route("/", compute(20 * MS))
        .route("/stall", compute(20 * SECOND))
        .layer(stack.registry(registry).build().unwrap())
}

/// Sends requests at the same moment, and returns how many are served.
async fn burst(app: &Router, count: usize, headers: &[(&'static str, &str)]) -> usize {
    let calls = (0..count).map(|_| send(app, request("/", headers)));
    let statuses: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
    assert!(statuses.iter().all(|status| [200, 503].contains(status)));
    tokio::time::sleep(60 * SECOND).await;
    statuses.iter().filter(|status| **status == 200).count()
}

#[tokio::test(start_paused = true)]
async fn calls_are_rejected_above_half_their_time() {
    let metrics = Metrics::of("bulkhead", "api");
    let app = metrics.record(|| app(BulkheadConfig::default()));
    assert_eq!(burst(&app, 13, &[HALF_A_SECOND]).await, 13);
    assert_eq!(burst(&app, 50, &[HALF_A_SECOND]).await, 13);
    assert_eq!(burst(&app, 200, &[]).await, 101, "2 s without a deadline");
    let shed = metrics.value("mainstay_rejections_total", Some(("kind", "bulkhead_full")));
    assert_eq!(format!("{shed}"), "136");
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn max_lag_sets_the_limit_of_each_priority() {
    let limited = app(BulkheadConfig::default().max_lag(400 * MS));
    for (level, served) in [
        ("background", 11),
        ("low", 16),
        ("normal", 21),
        ("critical", 61),
    ] {
        let headers = [("x-request-priority", level)];
        assert_eq!(burst(&limited, 70, &headers).await, served, "{level}");
    }
    for off in [
        BulkheadConfig::default().max_lag(Duration::MAX),
        BulkheadConfig::default().max_lag(MS).enabled(false),
    ] {
        assert_eq!(burst(&app(off), 200, &[HALF_A_SECOND]).await, 200);
    }
    let zero = BulkheadConfig::default().max_lag(Duration::ZERO).validate();
    assert_eq!(zero.unwrap_err().field(), "max_lag");
}

#[tokio::test(start_paused = true)]
async fn page_shows_a_recent_lag_and_an_unused_setting() {
    let registry = Registry::new();
    let app = listed(BulkheadConfig::default().min_concurrency(2), &registry);
    join_all((0..20).map(|_| send(&app, request("/", &[HALF_A_SECOND])))).await;
    let behind = page(&registry).await;
    assert!(behind.contains("the runtime is 0.26 s behind"), "{behind}");
    assert!(behind.contains("`min_concurrency` needs `adaptive`"));
    tokio::time::sleep(10 * SECOND).await;
    assert!(!page(&registry).await.contains("s behind"));
}

#[tokio::test(start_paused = true)]
async fn one_long_call_rejects_none_behind_it() {
    let app = app(BulkheadConfig::default());
    let stall = send(&app, request("/stall", &[]));
    assert_eq!(burst(&app, 10, &[HALF_A_SECOND]).await, 10);
    assert_eq!(stall.await.unwrap(), 200);
}

#[tokio::test(start_paused = true)]
async fn loop_that_never_yields_is_not_rejected() {
    let app = app(BulkheadConfig::default());
    let calls = async move || {
        for _ in 0..50 {
            let response = app.clone().oneshot(request("/", &[HALF_A_SECOND]));
            assert_eq!(response.await.unwrap().status(), 200);
        }
    };
    calls().await;
    tokio::spawn(async move { calls().await }).await.unwrap();
}

#[test]
fn runtime_that_stands_still_does_not_affect_another() {
    let (app, stopped) = (app(BulkheadConfig::default()), runtime());
    stopped.block_on(async {
        let calls: Vec<_> = (0..200)
            .map(|_| send(&app, request("/", &[HALF_A_SECOND])))
            .collect();
        calls.into_iter().next().unwrap().await.unwrap();
    });
    runtime().block_on(async {
        tokio::time::sleep(3600 * SECOND).await;
        // This call sends the probe that ends the lag of the other runtime.
        burst(&app, 1, &[]).await;
        assert_eq!(burst(&app, 13, &[HALF_A_SECOND]).await, 13);
    });
}
