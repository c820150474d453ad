//! The cache in a stack: its file, its row on the status page and its metrics.

use std::fs;

use axum::body::{Body, to_bytes};
use http::Request;
use mainstay::breaker::BreakerConfig;
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use test_support::Metrics;
use tokio::time::sleep;
use tower::{BoxError, ServiceExt};

use crate::fixtures::{Act, Bench, HOUR, MINUTE, Origin, config, layer};

#[tokio::test(start_paused = true)]
async fn stack_responds_from_its_cache_as_the_file_sets_it() -> Result<(), BoxError> {
    let (origin, registry, metrics) = (
        Origin::new(),
        Registry::new(),
        Metrics::of("breaker", "prices"),
    );
    let stack = metrics.record(|| {
        let stack = Stack::plain_client("prices").cache(layer(config()));
        let stack = stack.retry(3).breaker(BreakerConfig::default()).own_error();
        stack.registry(&registry).build()
    })?;
    let prices = stack.boxed(origin.service());
    for _ in 0..5 {
        assert_eq!(prices.clone().oneshot(0).await?, 1);
    }
    let seen = metrics.value("mainstay_calls_total", Some(("outcome", "ok")));
    assert_eq!(seen.to_string(), "1", "the breaker sees no hit");

    let path = format!(
        "{}/cache-{}.toml",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    fs::write(&path, "[prices.cache]\nttl = \"off\"")?;
    let error = registry.load(&path).unwrap_err().to_string();
    assert!(error.contains("prices.cache.ttl"), "{error}");
    fs::write(&path, "[prices.cache]\nstale_if_error = \"1h\"")?;
    registry.load(&path)?;
    fs::remove_file(path)?;
    sleep(MINUTE).await;
    origin.state().act = Act::Fails;
    assert_eq!(prices.oneshot(0).await?, 1);
    assert_eq!(origin.state().fetches, 4, "the fetch has all retries");

    let router = Health::new(&registry).router::<()>();
    let read = async |path| {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let body = router.clone().oneshot(request).await.unwrap().into_body();
        String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap()
    };
    let page = read("/").await;
    assert!(page.contains("0 % full, 4 hit, 1 stale, 1 miss"), "{page}");
    let state: serde_json::Value = serde_json::from_str(&read("/state.json").await)?;
    let mut parts = state["stacks"][0]["parts"].as_array().unwrap().iter();
    assert_eq!(
        parts.find(|part| part["kind"] == "cache").unwrap()["results"]["hit"],
        4
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_call_and_each_fetch_is_counted_once() {
    let metrics = Metrics::of("cache", "prices");
    let bench = metrics.record(|| Bench::new(config().stale_if_error(HOUR)));
    drop(futures::join!(bench.get(0), bench.get(0), bench.get(0)));
    bench.get(0).await.unwrap();
    sleep(MINUTE).await;
    bench.act(Act::Fails);
    bench.get(0).await.unwrap();
    drop(futures::join!(bench.get(1), bench.get(1)));
    drop(tower::Service::call(&mut bench.client.clone(), 2));
    let read = |metric, label, values: &[&'static str]| {
        let values = values
            .iter()
            .map(|it| metrics.value(metric, Some((label, it))).to_string());
        values.collect::<Vec<_>>().join(" ")
    };
    let results = ["hit", "stale", "shared", "miss", "bypass"];
    assert_eq!(
        read("mainstay_cache_results_total", "result", &results),
        "1 1 3 2 0"
    );
    let outcomes = ["ok", "error", "rejected", "cancelled"];
    assert_eq!(
        read("mainstay_cache_fetches_total", "outcome", &outcomes[..2]),
        "1 2"
    );
    assert_eq!(
        read("mainstay_calls_total", "outcome", &outcomes),
        "5 1 1 1"
    );
}
