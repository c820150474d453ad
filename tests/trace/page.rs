//! Runs the first program of `docs/tracing.md`.

use std::env;
use std::process::Command;
use std::time::Duration;

use futures::future::join_all;
use tower::{ServiceExt as _, service_fn};

include_page::include_page!("docs/tracing.md", "## The smallest code");

/// Set in the child process that runs the program, which installs a global subscriber.
const IS_CHILD: &str = "MAINSTAY_TRACING_PAGE";

#[test]
fn two_services_log_one_trace_id() {
    if env::var_os(IS_CHILD).is_some() {
        return main().unwrap();
    }
    let output = Command::new(env::current_exe().unwrap())
        .args(["two_services_log_one_trace_id", "--nocapture"])
        .envs([(IS_CHILD, "1"), ("NO_COLOR", "1")])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let log = String::from_utf8(output.stdout).unwrap();
    let (_, rest) = log.split_once(" trace_id=\"").expect(&log);
    let field = format!(" trace_id=\"{}\"", &rest[..32]);
    let lines = log.lines().filter(|line| line.contains(" INFO "));
    let has_id: Vec<_> = lines.map(|line| line.ends_with(&field)).collect();
    assert_eq!(has_id, [true; 2], "{log}");
}

#[tokio::test(start_paused = true)]
async fn tracing_alone_keeps_the_id_and_limits_no_call() {
    let server = Stack::server("stock")
        .without_bulkhead()
        .without_timeout()
        .without_deadline();
    let client = Stack::client("stock")
        .trace()
        .without_bulkhead()
        .without_timeout()
        .without_body_timeout()
        .without_retry()
        .without_breaker();

    let export = get(async || {
        tokio::time::sleep(Duration::from_secs(40)).await;
        [("x-id", trace_id().unwrap())]
    });
    let app = Router::new()
        .route("/", export)
        .layer(server.build().unwrap());
    // The task stands in for the network, so only the headers carry the trace.
    let network = service_fn(move |request: http::Request<String>| {
        let call = tokio::spawn(app.clone().oneshot(request));
        async { call.await.unwrap() }
    });
    let client = client.build().unwrap().service(network);

    let context = TraceContext::root(&mainstay::Rng::thread());
    let id = context.trace_id().to_string();
    let calls = (0..1200).map(|_| client.clone().oneshot(http::Request::default()));
    for response in context.in_scope(join_all(calls)).await {
        assert_eq!(response.unwrap().headers()["x-id"], id);
    }
}
