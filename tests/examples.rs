//! The short examples print the output that their first comment shows, and the gateway protects
//! its services from its callers and from each other.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, io};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::routing::post;
use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, Method, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::Value;
use test_support::cargo;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::timeout;

const SHORT: [&str; 8] = [
    "timeout",
    "retry",
    "breaker",
    "bulkhead",
    "idempotency",
    "trace",
    "six_layers",
    "quorum",
];

static PROGRAMS: LazyLock<BTreeMap<String, PathBuf>> = LazyLock::new(programs);

/// Returns the program of each tested example. A plain `cargo test` has already built them with
/// this profile, but `cargo test --test examples` has not.
fn programs() -> BTreeMap<String, PathBuf> {
    let mut arguments = vec!["build", "--profile=test", "--example=gateway"];
    arguments.extend(SHORT.into_iter().flat_map(|name| ["--example", name]));
    let program = |message: &Value| {
        let name = message["target"]["name"].as_str()?;
        Some((name.to_owned(), message["executable"].as_str()?.into()))
    };
    cargo::messages(&arguments)
        .iter()
        .filter_map(program)
        .collect()
}

fn documented_output(name: &str) -> Vec<String> {
    let source = fs::read_to_string(format!("examples/{name}.rs")).unwrap();
    let block = source.split("```").nth(1).unwrap();
    let lines = block
        .lines()
        .filter_map(|line| line.trim_end().strip_prefix("//! "));
    lines.map(str::to_owned).collect()
}

/// Replaces each new span id with `<random>`. A repeated id stays, and fails the comparison.
fn without_span_ids(output: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let lines = output.lines().map(|line| match line.split_once(" span ") {
        Some((start, id)) if id.len() == 16 && seen.insert(id) => format!("{start} span <random>"),
        _ => line.to_owned(),
    });
    lines.collect()
}

#[tokio::test]
async fn short_examples_print_their_documented_output() {
    for name in SHORT {
        let run = Command::new(&PROGRAMS[name]).kill_on_drop(true).output();
        let Ok(output) = timeout(Duration::from_secs(120), run).await else {
            panic!("the example {name} hangs");
        };
        let output = output.unwrap();
        assert!(output.status.success(), "{name}: {output:?}");
        assert!(output.stderr.is_empty(), "{name}: {output:?}");
        let printed = without_span_ids(&String::from_utf8(output.stdout).unwrap());
        assert_eq!(printed, documented_output(name), "{name}");
    }
}

#[test]
fn tour_has_each_short_example() {
    let manifest = fs::read_to_string("examples/tour/Cargo.toml").unwrap();
    for name in SHORT {
        let entry = format!("[[bin]]\nname = \"{name}\"\npath = \"../{name}.rs\"");
        assert!(manifest.replace('\r', "").contains(&entry), "{name}");
    }
}

#[test]
fn readme_lists_every_example() {
    let readme = fs::read_to_string("examples/README.md").unwrap();
    for entry in fs::read_dir("examples").unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() || path.extension().is_some_and(|extension| extension == "rs") {
            let name = path.file_stem().unwrap().to_string_lossy();
            let is_listed = readme.contains(&format!("| [`{name}`]("));
            assert!(is_listed, "examples/README.md lacks {name}");
        }
    }
}

struct Gateway {
    /// A URL that the gateway forwards.
    url: String,
    metrics_url: String,
    _process: Child,
}

/// Starts the gateway in front of `service`.
async fn start_gateway(service: Router) -> Gateway {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, service).into_future());

    let mut process = Command::new(&PROGRAMS["gateway"])
        .args(["--port", "0", "--private-port", "0"])
        .arg(format!("shop={address}"))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    let mut text_after = async |prefix: &str| loop {
        let line = lines.next_line().await.unwrap().expect("the gateway ended");
        if let Some(rest) = line.strip_prefix(prefix) {
            break rest.to_owned();
        }
    };
    let private = text_after("status and metrics on ").await;
    let origin = text_after("listening on ").await;
    Gateway {
        url: format!("{origin}/shop/orders"),
        metrics_url: format!("http://{private}/metrics"),
        _process: process,
    }
}

/// Sends one request through the gateway, to a service that always fails. Returns the headers of
/// each attempt that reached the service.
async fn forwarded_attempts(method: Method, header: &str, value: &str) -> Vec<HeaderMap> {
    let (sender, mut attempts) = mpsc::unbounded_channel();
    let service = Router::new().fallback(async move |headers: HeaderMap| {
        sender.send(headers).unwrap();
        StatusCode::BAD_GATEWAY
    });
    let gateway = start_gateway(service).await;
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.request(method, &gateway.url).header(header, value);
    let response = request.send().await.unwrap();
    assert!(response.status().is_server_error(), "{response:?}");
    std::iter::from_fn(|| attempts.try_recv().ok()).collect()
}

#[tokio::test]
async fn gateway_sends_a_failing_post_with_a_key_once() {
    let attempts = forwarded_attempts(Method::POST, "idempotency-key", "order-7").await;
    assert_eq!(attempts.len(), 1);
    assert_eq!(attempts[0]["idempotency-key"], "order-7");
}

#[tokio::test]
async fn gateway_retries_a_failing_get_with_a_key() {
    let attempts = forwarded_attempts(Method::GET, "idempotency-key", "order-7").await;
    assert_eq!(attempts.len(), 3);
}

#[tokio::test]
async fn gateway_forwards_an_upload_that_outlasts_its_timeout() {
    let (arrived, mut arrivals) = mpsc::unbounded_channel();
    let count_bytes = async move |body: Body| {
        arrived.send(()).unwrap();
        to_bytes(body, usize::MAX).await.unwrap().len().to_string()
    };
    let service = Router::new()
        .route("/orders", post(count_bytes))
        .fallback(pending::<()>);
    let gateway = start_gateway(service).await;
    let url = &gateway.url;
    let client = reqwest::Client::builder().no_proxy().build().unwrap();

    let (sender, mut chunks) = mpsc::unbounded_channel();
    let chunk = || io::Result::Ok(Frame::data(Bytes::from(vec![0; 100_000])));
    let body = StreamBody::new(stream::poll_fn(move |cx| chunks.poll_recv(cx)));
    let upload = tokio::spawn(client.post(url).body(reqwest::Body::wrap(body)).send());
    sender.send(chunk()).unwrap();
    timeout(Duration::from_secs(60), arrivals.recv())
        .await
        .unwrap();

    // This call starts after the upload, so the upload has lasted longer than the timeout.
    let hung = client.post(format!("{url}/hung")).send().await.unwrap();
    assert_eq!(hung.status(), StatusCode::GATEWAY_TIMEOUT);
    sender.send(chunk()).expect("the upload is still open");
    drop(sender);
    let response = upload.await.unwrap().unwrap();
    assert_eq!(response.text().await.unwrap(), "200000");
}

/// A limit at the entrance would let one slow service block the others. The test reads the limits,
/// because 1,000 real calls need more open files than many systems allow.
#[tokio::test]
async fn gateway_limits_each_service_and_not_its_entrance() {
    let gateway = start_gateway(Router::new()).await;
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let response = client.get(&gateway.metrics_url).send().await.unwrap();
    let metrics = response.text().await.unwrap();
    let permits = |name: &str| {
        let label = format!("name=\"{name}\"");
        let is_gauge =
            |line: &&str| line.starts_with("mainstay_bulkhead_permits") && line.contains(&label);
        let line = metrics.lines().find(is_gauge).expect(&metrics);
        line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()
    };
    assert_eq!(permits("shop"), 1_000);
    assert_eq!(permits("gateway"), u32::MAX);
}

#[tokio::test]
async fn gateway_replaces_the_trace_of_its_caller() {
    let trace_id = "0af7651916cd43dd8448eb211c80319c";
    let caller = format!("00-{trace_id}-b7ad6b7169203331-01");
    let attempts = forwarded_attempts(Method::POST, "traceparent", &caller).await;
    let forwarded = attempts[0]["traceparent"].to_str().unwrap();
    assert!(!forwarded.contains(trace_id), "{forwarded}");
}

#[tokio::test]
async fn gateway_ignores_the_deadline_of_its_caller() {
    for (header, value) in [("x-request-timeout-ms", "1"), ("grpc-timeout", "1m")] {
        let attempts = forwarded_attempts(Method::POST, header, value).await;
        assert_eq!(attempts.len(), 1);
        assert!(!attempts[0].contains_key(header));
    }
}
