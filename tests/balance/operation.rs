//! The settings file, the status page, metrics and events.

use std::fs;

use axum::body::{Body, to_bytes};
use http::Request;
use mainstay::balance::{BalanceConfig, EndpointSnapshot};
use mainstay::stack::{Registry, Stack};
use mainstay::status::Health;
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::json;
use test_support::{Events, SECOND};
use tokio::time::sleep;
use tower::{BoxError, ServiceExt};

use crate::fixtures::{Act, Fleet, WORKS, boxed, in_turn, paced, pool};

#[tokio::test(start_paused = true)]
async fn weights_change_with_the_settings_file() -> Result<(), BoxError> {
    let (fleet, registry) = (Fleet::new([WORKS; 2]), Registry::new());
    let pool = pool([fleet.endpoint(0), fleet.endpoint(1).weight(0)]);
    let _stack = Stack::client("stock")
        .part(pool.handle())
        .registry(&registry)
        .build()?;
    let path = format!(
        "{}/weights-{}.toml",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    let load = |weights: &str| {
        fs::write(&path, format!("[stock.balance]\n{weights}")).unwrap();
        registry.load(&path)
    };
    let client = boxed(pool);
    for (weights, canary) in [
        ("weights = { e0 = 95, e1 = 5 }", 30..70),
        ("weights = { e0 = 0, e1 = 1 }", 1000..1001),
        ("", 0..1),
    ] {
        load(weights)?;
        in_turn(&client, 1000).await;
        assert!(canary.contains(&fleet.counts()[1]), "{weights}");
    }
    for wrong in [
        "weights = { e2 = 5 }",
        "weights = { e0 = 0 }",
        "weights = { e0 = -1 }",
    ] {
        let error = load(wrong).unwrap_err().to_string();
        assert!(
            error.contains(":2:") && error.contains("stock.balance.weights"),
            "{error}"
        );
    }
    Ok(fs::remove_file(path)?)
}

#[test]
fn weights_of_all_sources_add_up() -> Result<(), BoxError> {
    let (fleet, registry) = (Fleet::new([WORKS; 4]), Registry::new());
    let handle = pool(
        fleet
            .first(3)
            .into_iter()
            .chain([fleet.endpoint(3).named("A.eu:80")]),
    )
    .handle();
    handle.reconfigure(BalanceConfig::default().weight("e0", 0).weight("e1", 1))?;
    let _stack = Stack::client("stock")
        .part(handle.clone())
        .registry(&registry)
        .build()?;
    let weights = || {
        handle
            .snapshot()
            .iter()
            .map(EndpointSnapshot::weight)
            .collect::<Vec<_>>()
    };
    let apply = |weights| registry.apply(json!({ "stock": { "balance": { "weights": weights } } }));
    let path = format!(
        "{}/sum-{}.toml",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    let load = |text: &str| {
        fs::write(&path, format!("[stock.balance.weights]\n{text}\n")).unwrap();
        registry.load(&path)
    };
    load("e1 = 10\ne2 = 20")?;
    // The environment spells names in this way.
    apply(json!({ "e2": 7, "a_eu_80": 3 }))?;
    assert_eq!(weights(), [0, 10, 7, 3]);
    apply(json!({ "e0": 5 }))?;
    assert_eq!(weights(), [5, 10, 20, 100]);
    for (wrong, expected) in [
        (
            "e1 = 2\ne9 = 3",
            ":3:6: stock.balance.weights.e9 is 3, but must be for the name of",
        ),
        (
            "e1 = -1",
            "weights.e1 is -1, but must be a whole number from 0 to 1000000",
        ),
        (
            "e1 = 1000001",
            "weights.e1 is 1000001, but must be at most 1000000",
        ),
    ] {
        let error = load(wrong).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    Ok(fs::remove_file(&path)?)
}

#[tokio::test(start_paused = true)]
async fn each_endpoint_is_on_the_status_page() -> Result<(), BoxError> {
    let (fleet, registry) = (Fleet::new([Act::Refuses, WORKS]), Registry::new());
    let pool = pool([fleet.endpoint(0).named("<b>"), fleet.endpoint(1)]);
    let _stack = Stack::client("stock")
        .part(pool.handle())
        .registry(&registry)
        .build()?;
    paced(&boxed(pool), 200, 1).await;
    let router = Health::new(&registry).router::<()>();
    let read = async |path| {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let body = router.clone().oneshot(request).await.unwrap().into_body();
        String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap()
    };
    let page = read("/").await;
    for text in [
        "1 of 2 serving",
        "&lt;b&gt;: ejected, tier 0, weight 100, 0 in flight, 5 of 5 failed",
        "e1: serving, tier 0, weight 100, 0 in flight, 0 of 195 failed, 10 ms",
    ] {
        assert!(page.contains(text), "{text} is not in {page}");
    }
    let state: serde_json::Value = serde_json::from_str(&read("/state.json").await)?;
    let mut parts = state["stacks"][0]["parts"].as_array().unwrap().iter();
    let part = parts.find(|part| part["kind"] == "balance").unwrap();
    assert_eq!(part["degraded"], true);
    assert_eq!(part["endpoints"][0]["ejected"], true);
    assert_eq!(part["endpoints"][1]["calls"], 195);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn ejection_and_return_are_measured_and_logged() {
    let (recorder, events) = (PrometheusBuilder::new().build_recorder(), Events::capture());
    let fleet = Fleet::new([Act::Refuses, WORKS]);
    let client = boxed(metrics::with_local_recorder(&recorder, || fleet.pool()));
    let expect = |metric: &str, rest: &str| {
        let line = format!("mainstay_{metric}{{layer=\"balance\",name=\"stock\",{rest}\n");
        let text = recorder.handle().render();
        assert!(text.contains(&line), "{line} is not in {text}");
    };
    paced(&client, 200, 1).await;
    expect("calls_total", r#"outcome="ok"} 195"#);
    expect(
        "endpoint_calls_total",
        r#"endpoint="e0",outcome="error"} 5"#,
    );
    expect("endpoint_calls_total", r#"endpoint="e1",outcome="ok"} 195"#);
    expect("endpoint_ejected", r#"endpoint="e0"} 1"#);
    fleet.set([0], WORKS);
    sleep(SECOND).await;
    in_turn(&client, 5).await;
    expect("endpoint_ejected", r#"endpoint="e0"} 0"#);
    expect("endpoint_ejections_total", r#"endpoint="e0"} 1"#);
    let lines = events.fields();
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines[0].contains("endpoint ejected") && lines[0].contains("e0"));
    assert!(lines[1].contains("endpoint returned"));
}

#[test]
fn labels_stay_bounded_while_endpoints_come_and_go() {
    let (recorder, fleet) = (
        PrometheusBuilder::new().build_recorder(),
        Fleet::new([WORKS]),
    );
    metrics::with_local_recorder(&recorder, || {
        let pool = fleet.pool();
        for number in 0..1000 {
            pool.replace([fleet.endpoint(0).named(number.to_string())])
                .unwrap();
        }
    });
    let text = recorder.handle().render();
    assert_eq!(text.matches("mainstay_endpoint_ejected{").count(), 257);
    assert!(text.contains(r#"endpoint="other""#));
}
