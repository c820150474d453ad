//! A batch warns if it waits for its own calls that are not polled, and never if it is only slow.

use std::convert::Infallible;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use http::{Request, Response};
use mainstay::Rate;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::quota::QuotaLayer;
use mainstay::stack::{Preset, Stack};
use test_support::{Events, MS, SECOND};
use tokio::time::{advance, sleep, timeout};
use tower::{ServiceExt as _, service_fn};

const WARNING: &str = "calls that are not polled";
const MINUTE: Duration = Duration::from_secs(60);
const ITEMS: usize = 40;

/// Limits at which most calls of a batch have to wait.
fn limits() -> [(BulkheadConfig, Rate); 7] {
    let narrow = || BulkheadConfig::from(3);
    let fast = Rate::per_second(10_000);
    [
        (narrow(), fast),
        (narrow().max_wait(5 * SECOND), fast),
        (narrow().max_wait(Duration::MAX), fast),
        (narrow().queue(2), fast),
        (1.into(), fast),
        (100.into(), Rate::per_second(2)),
        (100.into(), Rate::per_minute(10)),
    ]
}

/// Returns a function that makes one successful call.
fn client((bulkhead, rate): (BulkheadConfig, Rate), latency: Duration) -> impl AsyncFn() {
    let stack = Stack::preset(Preset::Batch, "catalog")
        .timeout(60 * MINUTE)
        .bulkhead(bulkhead)
        .quota(QuotaLayer::http("catalog", rate).unwrap());
    let service = service_fn(move |_: Request<String>| async move {
        sleep(latency).await;
        Ok::<_, Infallible>(Response::new(String::new()))
    });
    let client = stack.build().unwrap().boxed(service);
    async move || drop(client.clone().oneshot(Request::default()).await.unwrap())
}

async fn run_batch(call: impl AsyncFn(), loop_body: impl AsyncFn()) {
    let mut results = stream::iter(0..ITEMS).map(|_| call()).buffer_unordered(20);
    while results.next().await.is_some() {
        loop_body().await;
    }
}

#[tokio::test(start_paused = true)]
async fn call_in_the_loop_body_warns_once_within_minutes() {
    for limit in limits() {
        let events = Events::capture();
        let call = client(limit.clone(), 20 * MS);
        let mut batch = Box::pin(run_batch(&call, &call));
        for (minutes, warnings) in [(2, 0), (4, 1), (120, 1)] {
            assert!(timeout(minutes * MINUTE, &mut batch).await.is_err());
            assert_eq!(events.warnings_with(WARNING).len(), warnings, "{limit:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_service_or_slow_loop_body_does_not_warn() {
    let events = Events::capture();
    for limit in limits() {
        for pause in [Duration::ZERO, 10 * MINUTE] {
            let call = client(limit.clone(), 5 * MINUTE);
            run_batch(&call, async || sleep(pause).await).await;
            assert_eq!(events.warnings_with(WARNING), [""; 0], "{limit:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pauses_of_the_process_do_not_warn() {
    let events = Events::capture();
    let call = client((3.into(), Rate::per_second(100)), 50 * MINUTE);
    let pauses = async {
        for _ in 0..8 {
            sleep(SECOND).await;
            advance(5 * MINUTE).await;
        }
    };
    tokio::join!(run_batch(&call, async || {}), pauses);
    assert_eq!(events.warnings_with(WARNING), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn dropped_batch_leaves_no_unpolled_call_behind() {
    let events = Events::capture();
    let call = client((3.into(), Rate::per_second(100)), 10 * MINUTE);
    let first = timeout(5 * MINUTE, run_batch(&call, async || {}));
    assert!(first.await.is_err());
    run_batch(&call, async || {}).await;
    assert_eq!(events.warnings_with(WARNING), [""; 0]);
}
