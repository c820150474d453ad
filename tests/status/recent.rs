//! Each kind of stack counts a call once, as its caller sees it.

use std::future::{pending, ready};
use std::io;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::routing::post;
use http::{Request, Response, StatusCode};
use mainstay::rate::{Rate, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::stack::{PerKeyLayer, Registry, SendWith, Stack};
use mainstay::{Attempt, Outcome};
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer as _, Service, ServiceExt, service_fn};

use crate::reader::{Reader, respond, send};
use crate::server::Server;

const SECOND: Duration = Duration::from_secs(1);

#[track_caller]
fn assert_near(found: &Value, expected: f64) {
    let ratio = found.as_f64().unwrap() / expected;
    assert!((0.93..1.07).contains(&ratio), "{found} for {expected}");
}

#[tokio::test(start_paused = true)]
async fn stats_are_those_of_the_last_minute() -> Result<(), BoxError> {
    let registry = Registry::new();
    let stack = Stack::client("payments").registry(&registry).build()?;
    let (reader, client) = (Reader::new(&registry), stack.service(service_fn(respond)));
    send(&client, "/900/200", 30).await;
    send(&client, "/20/200", 90).await;
    send(&client, "/90/200", 2).await;
    let recent = reader.recent().await;
    assert_near(&recent["calls_per_second"], 10.0);
    assert_near(&recent["p50_seconds"], 0.02);
    assert_near(&recent["p99_seconds"], 0.09);
    let bars = reader.text("/").await.matches("h1v").count();
    assert_eq!(bars, 3 * 24, "calls, p50 and p99 in 24 slots");

    sleep(310 * SECOND).await;
    assert_eq!(reader.recent().await["calls"], 0);
    assert!(reader.text("/").await.contains("No call has ended"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retried_call_is_one_success_with_its_whole_duration() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::plain_client("db").retry(3);
    let stack = stack.registry(&registry).build()?;
    let fails_once = service_fn(async |()| {
        sleep(SECOND).await;
        let is_retry = Attempt::current().is_some_and(|attempt| attempt.number() > 1);
        is_retry.then_some(()).ok_or(io::Error::other("lost"))
    });
    let began = tokio::time::Instant::now();
    stack.service(fails_once).oneshot(()).await?;
    let recent = reader.recent().await;
    assert_eq!(
        (&recent["calls"], &recent["failed"]),
        (&json!(1), &json!(0))
    );
    assert_near(&recent["p99_seconds"], began.elapsed().as_secs_f64());
    assert_near(&recent["attempt_p99_seconds"], 1.0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn error_that_the_classifier_accepts_is_not_a_failure() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::plain_client("bank").own_error();
    let stack = stack.classify(|_: Result<&(), &BoxError>| Outcome::Success);
    let stack = stack.registry(&registry).build()?;
    let declines = service_fn(async |()| Err::<(), BoxError>("declined".into()));
    assert!(stack.service(declines).oneshot(()).await.is_err());
    let recent = reader.recent().await;
    assert_eq!(
        (&recent["calls"], &recent["failed"]),
        (&json!(1), &json!(0))
    );
    Ok(())
}

/// Sends a success, a 500, a call that times out and a call that is given up.
async fn assert_counts<S: Service<Request<String>> + Clone>(registry: &Registry, service: S) {
    let reader = Reader::new(registry);
    for (path, patience) in [
        ("/1/200", 9),
        ("/1/500", 9),
        ("/9000/200", 9),
        ("/9000/200", 1),
    ] {
        let request = Request::post(path).body(String::new()).unwrap();
        drop(timeout(patience * SECOND, service.clone().oneshot(request)).await);
    }
    let recent = reader.recent().await;
    let reasons = json!({"status_500": 1, "timeout": 1, "cancelled": 1});
    assert_eq!(recent["reasons"], reasons);
    assert_eq!(
        (&recent["calls"], &recent["failed"]),
        (&json!(4), &json!(2))
    );
}

#[tokio::test(start_paused = true)]
async fn stacks_without_their_outer_layers_count_the_same() -> Result<(), BoxError> {
    let registry = Registry::new();
    let client = || Stack::client("a").timeout(2 * SECOND).registry(&registry);
    let server = || Stack::server("a").timeout(2 * SECOND).registry(&registry);
    let inner = service_fn(respond);
    assert_counts(&registry, client().build()?.service(inner)).await;
    assert_counts(&registry, client().without_retry().build()?.service(inner)).await;
    assert_counts(&registry, server().build()?.service(inner)).await;
    let stack = server().without_bulkhead().build()?.service(inner);
    assert_counts(&registry, stack).await;
    let rate = RateLayer::http("a", Rate::per_second(100))?;
    let stack = server()
        .without_deadline()
        .rate(rate)
        .build()?
        .service(inner);
    assert_counts(&registry, stack).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn grpc_stacks_count_failures_by_code() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let handler = service_fn(async |request: Request<tonic::body::Body>| {
        let response = Response::builder().header("grpc-status", &request.uri().path()[1..]);
        response.body(tonic::body::Body::empty())
    });
    let server = Stack::grpc_server("stock").registry(&registry).build()?;
    let methods = mainstay::grpc::IdempotentMethods::new(["/shop.Stock/Get"])?;
    let client = Stack::tonic_client("stock", methods);
    let client = client.registry(&registry).build()?;
    let channel = server.service(handler);
    let channel = channel.map_response(|response| response.map(tonic::body::Body::new));
    for code in ["/0", "/5", "/13"] {
        let request = Request::post(code).body(tonic::body::Body::empty())?;
        client.service(channel.clone()).oneshot(request).await?;
    }
    for stack in reader.json().await["stacks"].as_array().unwrap() {
        assert_eq!(stack["recent"]["calls"], 3);
        assert_eq!(stack["recent"]["reasons"], json!({"grpc_status_13": 1}));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_on_a_hung_service_are_a_problem() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::server("orders").registry(&registry).build()?;
    let hangs = service_fn(|_: Request<()>| pending::<io::Result<Response<Body>>>());
    for _ in 0..10 {
        drop(timeout(SECOND, stack.service(hangs).oneshot(Request::new(()))).await);
    }
    let problem = "orders: Failing for 10 s. Last minute: 100 % given up by the caller.";
    assert_eq!(reader.problems().await, problem);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn default_stacks_fill_the_histogram_of_durations() -> Result<(), BoxError> {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _current = metrics::set_default_local_recorder(&recorder);
    let client = Stack::client("a").build()?.service(service_fn(respond));
    let server = Stack::server("b").build()?.service(service_fn(respond));
    send(&client, "/20/200", 3).await;
    send(&server, "/20/200", 3).await;
    let text = recorder.handle().render();
    let counts = text.lines();
    let mut counts: Vec<_> = counts
        .filter_map(|line| line.strip_prefix("mainstay_call_duration_seconds_count"))
        .collect();
    counts.sort_unstable();
    let expected = [
        r#"{layer="deadline_server",name="b"} 30"#,
        r#"{layer="retry",name="a"} 30"#,
    ];
    assert_eq!(counts, expected);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn calls_of_functions_are_counted() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::plain_client("db").registry(&registry).build()?;
    let is_transient = |error: &&str| *error == "lost";
    for result in [Ok(()), Err("no such row"), Err("lost")] {
        drop(stack.run_if(is_transient, || ready(result)).await);
    }
    let recent = reader.recent().await;
    assert_eq!(recent["calls"], 3);
    assert_eq!(recent["reasons"], json!({"error": 1}));
    Ok(())
}

#[tokio::test]
async fn calls_of_reqwest_are_counted() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let stack = Stack::client("api").registry(&registry).build()?;
    let fails = post(async || StatusCode::BAD_GATEWAY);
    let server = Server::of(Router::new().route("/", fails)).await;
    let client = reqwest::Client::builder().no_proxy().build()?;
    client.post(&server.address).send_with(&stack).await?;
    let client = reqwest_middleware::ClientBuilder::new(client);
    let client = client.with(stack.clone()).build();
    client.post(&server.address).send().await?;
    let recent = reader.recent().await;
    assert_eq!(recent["calls"], 2);
    assert_eq!(recent["reasons"], json!({"status_502": 2}));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn keys_that_share_a_retry_layer_count_each_call_once() -> Result<(), BoxError> {
    let registry = Registry::new();
    let reader = Reader::new(&registry);
    let retry = RetryLayer::http("partners", RetryConfig::default())?;
    let partners = PerKeyLayer::per_host("partners", move |host| {
        let stack = Stack::client(host).map_retry(|_| retry.clone());
        stack.part(retry.handle()).build()
    })?;
    let partners = partners.registry(&registry);
    let client = partners.layer(service_fn(respond));
    for (host, total) in [("a", 10), ("b", 20), ("c", 30), ("a", 40)] {
        send(&client, &format!("http://{host}/1/200"), 1).await;
        assert_eq!(reader.recent().await["calls"], total);
    }
    Ok(())
}
