//! From the page alone, a reader can tell which stack fails, since when and why.

use std::io;
use std::time::Duration;

use mainstay::Ratio;
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::{PerKeyLayer, Registry, Stack};
use mainstay::status::Health;
use tokio::time::sleep;
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::reader::{Reader, respond, send};

const LIMIT: Duration = Duration::from_millis(800);

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn open_circuit_is_shown_with_the_failure_behind_it() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let _mail = Stack::client("mail").registry(&registry).build()?;
    let stack = Stack::client("payments").registry(&registry).build()?;
    let client = stack.service(service_fn(respond));
    send(&client, "/20/200", 30).await;
    assert_eq!(reader.problems().await, "");
    send(&client, "/20/503", 150).await;
    let problems = reader.problems().await;
    assert!(problems.starts_with("payments: circuit open for 2 min"));
    let why = "Last failed attempts: status 503.";
    assert_has(&problems, &["Failing for 2 min", "% circuit open", why]);
    assert_eq!(reader.recent().await["calls"], 0, "`mail` is the first");
    assert_has(
        &reader.words("<h3>", "</h3>").await,
        &["payments", "Failing"],
    );

    send(&client, "/20/200", 200).await;
    assert_eq!(reader.problems().await, "");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn slow_dependency_is_shown_before_and_after_its_timeout() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::client("search").timeout(LIMIT);
    let client = stack
        .registry(&registry)
        .build()?
        .service(service_fn(respond));
    send(&client, "/20/200", 30).await;
    let card = async || reader.words("<h3>", "<details").await;
    assert_has(&card().await, &["limit 800ms; attempts: p99 19 ms"]);

    send(&client, "/700/200", 40).await;
    let slow = "search: Slow for 40 s. p50 is 688 ms, and p99 was 19 ms before.";
    assert_eq!(reader.problems().await, slow);
    assert_has(&card().await, &["attempts: p99 688 ms, near the limit"]);

    send(&client, "/5000/200", 40).await;
    let why = "Last failed attempts: timeout.";
    assert_has(&reader.problems().await, &["Failing for 40 s", why]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn rate_limit_that_rejects_most_calls_is_shown() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::server("api").rate(RateLayer::http("api", Rate::per_second(1))?);
    let server = stack
        .registry(&registry)
        .build()?
        .service(service_fn(respond));
    sleep(Duration::from_secs(100)).await;
    send(&server, "/20/200", 45).await;
    let problem = "Failing for 45 s. Last minute: 90 % rate limited.";
    assert_has(&reader.problems().await, &["api: ", problem]);
    let card = reader.words("<h3>", "<details").await;
    assert_has(&card, &["api server", "rate limit", "1 per 1s"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn handler_that_returns_500_is_shown_until_it_recovers() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::server("orders").registry(&registry).build()?;
    let server = stack.service(service_fn(respond));
    send(&server, "/20/404", 30).await;
    assert_eq!(reader.problems().await, "");
    send(&server, "/20/500", 30).await;
    let problem = "orders: Failing for 30 s. Last minute: 50 % status 500.";
    assert_eq!(reader.problems().await, problem);
    let state = reader.json().await;
    assert_eq!(state["stacks"][0]["degraded"], true);
    assert_eq!(state["stacks"][0]["recent"]["failing_for_seconds"], 30);

    send(&server, "/20/200", 20).await;
    assert_has(&reader.problems().await, &["No failure for 20 s."]);
    send(&server, "/20/200", 40).await;
    assert_eq!(reader.problems().await, "");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn handler_that_panics_is_shown() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::server("orders").registry(&registry).build()?;
    let panics = async || -> String { std::panic::resume_unwind(Box::new(())) };
    let app = axum::Router::new().fallback(panics).layer(stack);
    for _ in 0..30 {
        let call = app.clone().oneshot(http::Request::new(String::new()));
        assert!(tokio::spawn(call).await.is_err());
        sleep(Duration::from_secs(1)).await;
    }
    assert_has(&reader.problems().await, &["orders: ", "100 % panicked"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn refused_connection_is_shown() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::client("payments").registry(&registry).build()?;
    let client = stack.service(service_fn(async |_: http::Request<String>| {
        Err::<http::Response<String>, _>(io::Error::from(io::ErrorKind::ConnectionRefused))
    }));
    for _ in 0..30 {
        let call = client.clone().oneshot(http::Request::new(String::new()));
        assert!(call.await.is_err());
        sleep(Duration::from_secs(1)).await;
    }
    assert_has(&reader.problems().await, &["no connection"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn rejected_settings_file_is_shown_until_it_is_fixed() -> Result<(), BoxError> {
    let name = format!("status-{}.toml", std::process::id());
    let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(&name);
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let _stack = Stack::server("orders").registry(&registry).build()?;
    let load = |text: &str| std::fs::write(&path, text).map(|()| registry.load(&path));
    load("[orders.bulkhead]\nconcurrency = 250\n")??;
    sleep(Duration::from_hours(1)).await;
    assert!(load("[orders.bulkhead]\nconcurency = 50\n")?.is_err());
    sleep(Duration::from_secs(600)).await;
    let (rejected, good) = ("Settings rejected for 10 min", "settings apply for 1 h");
    assert_has(
        &reader.problems().await,
        &[&name, rejected, "concurency", good],
    );
    assert_eq!(
        reader.json().await["sources"][0]["rejected_seconds_ago"],
        600
    );

    load("[orders.bulkhead]\nconcurrency = 50\n[reports.retry]\nattempts = 2\n")??;
    assert_eq!(reader.problems().await, "");
    let sources = reader.words("Sources of settings", "</section>").await;
    assert_has(&sources, &["for 0 s. Tables without a stack: reports"]);
    Ok(std::fs::remove_file(&path)?)
}

#[tokio::test(start_paused = true)]
async fn failing_key_is_shown_among_busy_healthy_ones() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let make = |host| Stack::client(host).retry(1).without_breaker().build();
    let partners = PerKeyLayer::per_host("partners", make)?.registry(&registry);
    let client = partners.layer(service_fn(respond));
    send(&client, "http://a/20/200", 40).await;
    send(&client, "http://b/20/502", 1).await;
    let problem =
        "partners: 1 of 2 keys degraded: b: Failing for 1 s. Last minute: 100 % status 502.";
    assert_eq!(reader.problems().await, problem);
    let all = reader.recent().await;
    assert_eq!((&all["calls"], &all["failed"]), (&410.into(), &10.into()));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn share_that_is_degraded_can_be_set() -> Result<(), BoxError> {
    let registry = Registry::new();
    let strict = Health::new(&registry).degraded_at(Ratio::percent(2)?);
    let readers = [Reader::new(&registry), Reader::of(&strict)];
    let stack = Stack::server("orders").registry(&registry).build()?;
    let server = stack.service(service_fn(respond));
    send(&server, "/20/200", 19).await;
    send(&server, "/20/500", 1).await;
    assert_eq!(readers[0].problems().await, "");
    assert_has(&readers[1].problems().await, &["5 % status 500"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn page_names_service_instance_and_time() {
    let health = Health::new(&Registry::new());
    let reader = Reader::of(&health);
    let state = reader.json().await;
    let process = format!("process {}", std::process::id());
    assert_has(state["instance"].as_str().unwrap(), &[&process]);
    assert_has(state["service"].as_str().unwrap(), &["status"]);
    assert_has(state["time"].as_str().unwrap(), &["20", "T", "Z"]);
    drop(health.service("<orders> {content}").instance("eu-2"));
    let title = "<title>&lt;orders&gt; {content}: Ready</title>";
    assert_has(&reader.text("/").await, &[title, "eu-2", " UTC</time>"]);
}
