//! The page distinguishes a dry run from an enforcing layer, and does not list it as a problem.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use http::{Request, Response};
use mainstay::breaker::BreakerConfig;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::stack::{PerKeyLayer, Registry, Stack};
use mainstay::status::Health;
use serde_json::{Value, json};
use tokio::time::sleep;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::reader::{Reader, respond, send};

const BOX: &str = r#"<p class="trial">"#;

/// Returns the layer of this kind in the first stack.
async fn part(reader: &Reader, kind: &str) -> Value {
    let state = reader.json().await;
    let parts = state["stacks"][0]["parts"].as_array().unwrap();
    parts
        .iter()
        .find(|part| part["kind"] == kind)
        .unwrap()
        .clone()
}

#[tokio::test(start_paused = true)]
async fn page_has_the_share_that_a_dry_run_would_reject() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let config = RateConfig::from(Rate::per_day(97));
    let rate = RateLayer::http("orders", config.clone().trial(true))?;
    let handle = rate.handle();
    let stack = Stack::server("orders")
        .rate(rate)
        .registry(&registry)
        .build()?;
    let server = stack.service(service_fn(async |_: Request<String>| {
        Ok::<_, Infallible>(Response::new(Body::empty()))
    }));
    for _ in 0..100 {
        server.clone().oneshot(Request::new(String::new())).await?;
    }
    let line = reader.words(BOX, "</p>").await;
    let share = "Trial of rate: would have rejected 3 % in the last minute (3 of 100 calls).";
    assert!(line.contains(share), "{line}");
    assert_eq!(reader.problems().await, "");
    assert_eq!(reader.recent().await["failed"], 0);
    assert_eq!(
        part(&reader, "rate").await["trial"],
        json!({ "calls": 100, "would_reject": 3 })
    );

    sleep(Duration::from_secs(60)).await;
    let line = reader.words(BOX, "</p>").await;
    assert!(line.contains("no calls in the last minute"), "{line}");

    handle.reconfigure(config)?;
    assert_eq!(part(&reader, "rate").await.get("trial"), None);
    assert!(reader.problems().await.contains("0 left"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn circuit_in_a_dry_run_leaves_the_instance_ready() -> Result<(), BoxError> {
    let registry = Registry::new();
    let breaker = BreakerConfig::default()
        .open_base(Duration::from_secs(600))
        .trial(true);
    let stack = Stack::client("payments")
        .breaker(breaker)
        .registry(&registry)
        .build()?;
    let health = Health::new(&registry).essential_circuit("payments");
    let reader = Reader::of(&health);
    send(&stack.service(service_fn(respond)), "/20/503", 90).await;
    assert_eq!(reader.get("/health/ready").await.status(), 200);
    let line = reader.words(BOX, "</p>").await;
    assert!(line.contains("would have rejected 100 %"), "{line}");
    let problems = reader.problems().await;
    assert!(
        problems.contains("status 503") && !problems.contains("circuit"),
        "{problems}"
    );
    assert_eq!(
        reader.json().await["changes"]
            .to_string()
            .find("circuit opened"),
        None
    );
    assert!(
        reader
            .words("<dl>", "</dl>")
            .await
            .contains("in trial: it would be open")
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn dry_run_rejections_of_all_keys_add_up() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let keys = PerKeyLayer::per_host("hosts", |host| {
        Stack::client(host)
            .bulkhead(BulkheadConfig::from(1).trial(true))
            .build()
    })?
    .registry(&registry);
    let client = keys.layer(service_fn(respond));
    let mut calls = Vec::new();
    for host in ["a", "a", "a", "b", "b"] {
        let request = Request::get(format!("http://{host}/1000/200")).body(String::new())?;
        calls.push(tokio::spawn(client.clone().oneshot(request)));
    }
    sleep(Duration::from_millis(10)).await;
    assert_eq!(
        part(&reader, "bulkhead").await["trial"],
        json!({ "calls": 5, "would_reject": 3 })
    );
    assert_eq!(
        reader.problems().await,
        "",
        "a full bulkhead in trial is no problem"
    );
    for call in calls {
        assert_eq!(call.await??.status(), 200);
    }
    Ok(())
}
