//! Calls, circuits, retries and queues: healthy, in an outage, in a hang and in an overload.

use std::future::pending;

use axum::http::{Request, Response, StatusCode};
use axum::{Router, body::Body, routing::get};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::http::route;
use mainstay::rate::{Rate, RateLayer};
use mainstay::stack::{FunctionStack, Stack};
use mainstay::timeout::TimeoutLayer;
use tokio::time::{Instant, sleep, timeout};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::TestResult;
use crate::monitor::Monitor;
use crate::traffic::{Tally, millis, seconds, send};

async fn status(app: &Router, path: &str) -> StatusCode {
    let request = Request::get(path).body(Body::empty()).unwrap();
    app.clone().oneshot(request).await.unwrap().status()
}

#[tokio::test(start_paused = true)]
async fn healthy_client_shows_its_rate_and_percentiles() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let stack: FunctionStack = Stack::plain_client("db").build()?.into();
    let call = async |latency| {
        let start = Instant::now();
        let query = async || {
            sleep(latency).await;
            Ok::<_, String>(())
        };
        stack.run_if(|_| true, query).await.unwrap();
        tally.add_duration("ok", start.elapsed());
    };
    // A histogram that skipped calls of the surge would give the slow calls too much weight.
    let calls = async {
        send(40, millis(500), async |_| call(seconds(2)).await).await;
        send(100, millis(100), async |_| call(millis(300)).await).await;
        send(5000, millis(2), async |_| call(millis(20)).await).await;
    };
    let mut dashboard = monitor.minute(calls).await;

    for title in [
        "Failures of each stack",
        "Calls that failed",
        "Rejections by kind",
        "Circuits that are not closed",
        "Changes of state",
        "Retries per call",
        "Failures that were not retried",
        "Calls in flight",
        "Calls in the queue",
    ] {
        dashboard.assert_lines(title, &[]);
    }
    dashboard.assert_percentile("Duration, median", "db retry", tally.percentile("ok", 50));
    dashboard.assert_percentile("Duration, 99 %", "db retry", tally.percentile("ok", 99));
    assert_eq!(
        dashboard.menu("layer"),
        ["breaker", "bulkhead", "retry", "stack", "timeout"]
    );
    dashboard.select_layer("retry");
    dashboard.assert_lines("Calls per second", &[("db retry", tally.count("ok"))]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn outage_shows_failures_retries_and_the_open_circuit() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let outage = Instant::now() + seconds(10);
    let service = service_fn(move |_: Request<String>| async move {
        tally.add("attempt");
        let status = if Instant::now() < outage { 200 } else { 502 };
        Response::builder().status(status).body(String::new())
    });
    // The circuit stays open, so it changes its state exactly once.
    let breaker = BreakerConfig::default().open_base(seconds(100));
    let client = Stack::client("stock")
        .breaker(breaker)
        .build()?
        .service(service);
    let calls = send(500, millis(100), async |_| {
        let request = Request::new(String::new());
        match client.clone().oneshot(request).await {
            Ok(response) if response.status() == 502 => tally.add("bad gateway"),
            result => tally.add_result(result),
        }
    });
    let mut dashboard = monitor.minute(calls).await;

    let rejected = tally.count("circuit_open");
    let failed = rejected + tally.count("bad gateway");
    let retries = tally.count("attempt") + rejected - 500.0;
    dashboard.assert_lines("Failures of each stack", &[("stock", failed / 500.0)]);
    dashboard.select_layer("retry");
    dashboard.assert_lines("Calls per second", &[("stock retry", 500.0)]);
    dashboard.assert_lines("Calls that failed", &[("stock retry", failed / 500.0)]);
    dashboard.assert_lines("Rejections by kind", &[("stock circuit_open", rejected)]);
    dashboard.assert_lines("Circuits that are not closed", &[("stock open", 1.0)]);
    dashboard.assert_lines("Changes of state", &[("stock to open", 1.0)]);
    dashboard.assert_lines("Retries per call", &[("stock", retries / 500.0)]);
    let stops = dashboard.lines("Failures that were not retried");
    assert_eq!((stops.values().sum::<f64>() * 60.0).round(), failed);
    assert_eq!((stops["stock not_transient"] * 60.0).round(), rejected);

    let failed_attempts = (failed + retries) / (500.0 + retries);
    dashboard.select_layer("breaker");
    dashboard.assert_lines("Calls that failed", &[("stock breaker", failed_attempts)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hang_shows_the_default_timeout_and_the_calls_in_flight() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let app = Router::new()
        .route("/", get(pending::<()>))
        .layer(Stack::server("shop").build()?);
    let calls = send(80, millis(700), async |_| {
        let start = Instant::now();
        tally.add_duration(status(&app, "/").await.as_str(), start.elapsed());
    });
    let mut dashboard = monitor.minute(calls).await;

    let ended = tally.count("504");
    let p99 = tally.percentile("504", 99);
    dashboard.assert_percentile("Duration, 99 %", "shop deadline_server", p99);
    dashboard.assert_lines("Rejections by kind", &[("shop timeout", ended)]);
    dashboard.assert_lines("Calls in flight", &[("shop", 80.0 - ended)]);
    dashboard.select_layer("deadline_server");
    dashboard.assert_lines("Calls per second", &[("shop deadline_server", ended)]);
    dashboard.assert_lines("Calls that failed", &[("shop deadline_server", 1.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hang_whose_clients_leave_shows_cancelled_calls() -> TestResult {
    let monitor = Monitor::install();
    let app = Router::new()
        .route("/", get(pending::<()>))
        .layer(Stack::server("shop").build()?);
    let calls = send(50, seconds(1), async |_| {
        timeout(seconds(3), status(&app, "/")).await.unwrap_err();
    });
    let mut dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Failures of each stack", &[("shop cancelled", 1.0)]);
    dashboard.select_layer("deadline_server");
    dashboard.assert_lines(
        "Calls that failed",
        &[("shop deadline_server cancelled", 1.0)],
    );
    dashboard.assert_lines("Duration, 99 %", &[]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hang_behind_a_single_timeout_layer_shows_failed_calls() -> TestResult {
    let monitor = Monitor::install();
    let app = Router::new()
        .route("/", get(pending::<()>))
        .route_layer(route(TimeoutLayer::http("shop", seconds(2))?));
    let calls = send(50, seconds(1), async |_| {
        assert_eq!(status(&app, "/").await, 504)
    });
    let dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Calls that failed", &[("shop timeout", 1.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn overload_shows_the_queue_and_its_rejections() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let config = BulkheadConfig::from(4).queue(20).max_wait(seconds(2));
    let service = service_fn(move |sent: Instant| async move {
        tally.add_duration("started", sent.elapsed());
        sleep(millis(710)).await;
        Ok::<_, BoxError>(())
    });
    let service = BulkheadLayer::new("db", config)?.layer(service);
    let calls = send(1000, millis(70), async |_| {
        tally.add("sent");
        tally.add_result(service.clone().oneshot(Instant::now()).await);
    });
    let dashboard = monitor.minute(calls).await;

    let full = tally.count("bulkhead_full");
    let late = tally.count("queue_timeout");
    let ended = tally.count("ok") + full + late;
    let running = tally.count("started") - tally.count("ok");
    let waiting = tally.count("sent") - ended - running;
    dashboard.assert_lines("Calls per second", &[("db bulkhead", ended)]);
    dashboard.assert_lines(
        "Calls that failed",
        &[("db bulkhead", (full + late) / ended)],
    );
    dashboard.assert_lines(
        "Rejections by kind",
        &[("db bulkhead_full", full), ("db queue_timeout", late)],
    );
    dashboard.assert_lines("Calls in flight", &[("db", running)]);
    dashboard.assert_lines("Calls in the queue", &[("db", waiting)]);
    dashboard.assert_lines("Limits of bulkheads", &[("db", running)]);
    dashboard.assert_percentile(
        "Time in the queue, 99 %",
        "db",
        tally.percentile("started", 99),
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn breaker_in_a_dry_run_counts_500s_and_rejects_no_call() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let breaker = BreakerLayer::http("shop", BreakerConfig::default().trial(true))?;
    let app = Router::new()
        .route("/broken", get(async || StatusCode::INTERNAL_SERVER_ERROR))
        .route("/missing", get(async || StatusCode::NOT_FOUND))
        .route("/slow", get(|| sleep(seconds(35))))
        .route_layer(route(breaker))
        .layer(Stack::server("shop").timeout(seconds(40)).build()?);
    // The 500s come first, so the other calls meet a circuit that would be open.
    let calls = send(400, millis(50), async |number| {
        let path = match number {
            0..300 => "/broken",
            300..380 => "/slow",
            _ => "/missing",
        };
        tally.add(status(&app, path).await.as_str());
    });
    let mut dashboard = monitor.minute(calls).await;

    dashboard.select_layer("breaker");
    let counts = ["500", "200", "404"].map(|status| tally.count(status));
    assert_eq!(counts, [300.0, 80.0, 20.0]);
    dashboard.assert_lines("Calls that failed", &[("shop breaker", 0.75)]);
    dashboard.assert_lines("Rejections by kind", &[]);
    dashboard.assert_lines("Circuits that are not closed", &[]);
    dashboard.assert_lines("Errors that became a 500 or UNKNOWN", &[]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_server_shows_its_failures_whichever_layers_it_has() -> TestResult {
    let monitor = Monitor::install();
    let tally = Tally::new();
    let routes = Router::new()
        .route("/0", get(async || StatusCode::INTERNAL_SERVER_ERROR))
        .route("/1", get(async || ()));
    let limit = RateLayer::http("limited", Rate::per_second(5))?;
    let limited = Stack::server("limited").without_deadline().rate(limit);
    let bare = Stack::server("bare").without_deadline().without_bulkhead();
    let servers = [
        (
            "default",
            routes.clone().layer(Stack::server("default").build()?),
        ),
        ("limited", routes.clone().layer(limited.build()?)),
        ("bare", routes.layer(bare.without_timeout().build()?)),
    ];
    let calls = send(400, millis(70), async |number| {
        for (name, app) in &servers {
            let status = status(app, &format!("/{}", number % 4)).await;
            if status == 500 || status == 429 {
                tally.add(name);
            }
        }
    });
    let dashboard = monitor.minute(calls).await;

    let shares = servers.map(|(name, _)| (name, tally.count(name) / 400.0));
    assert!(tally.count("limited") > tally.count("default"));
    dashboard.assert_lines("Failures of each stack", &shares);
    Ok(())
}

#[test]
fn alert_of_the_guide_is_the_query_of_the_panel() {
    let guide = include_str!("../../../../docs/guide/9-deploy.md");
    let (_, alert) = guide.split_once("```text\nsum by (name)").unwrap();
    let (alert, _) = alert.split_once("```").unwrap();
    let panel = include_str!("../../../../docs/dashboard.json")
        .replace(r#"name=~\"$name\","#, "")
        .replace("$__rate_interval", "5m");
    let plain = |text: &str| text.replace([' ', '\n', '\\'], "");
    assert!(plain(&panel).contains(&plain(alert)), "{alert}");
}

#[tokio::test(start_paused = true)]
async fn error_of_a_service_shows_under_its_protocol() -> TestResult {
    let monitor = Monitor::install();
    let broken = service_fn(async |_| Err::<Response<Body>, BoxError>("broken".into()));
    let server = Stack::server("shop").build()?.layer(broken);
    let calls = send(50, seconds(1), async |_| {
        let response = server.clone().oneshot(Request::new(Body::empty())).await;
        assert_eq!(response.unwrap().status(), 500);
    });
    let dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Errors that became a 500 or UNKNOWN", &[("http", 50.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn error_that_run_if_does_not_retry_counts_as_ok() -> TestResult {
    let monitor = Monitor::install();
    let stack: FunctionStack = Stack::plain_client("db").build()?.into();
    let calls = send(50, seconds(1), async |_| {
        let query = async || Err::<(), _>("permission denied");
        stack.run_if(|_| false, query).await.unwrap_err();
    });
    let mut dashboard = monitor.minute(calls).await;

    dashboard.assert_lines("Calls that failed", &[]);
    dashboard.select_layer("retry");
    dashboard.assert_lines("Calls per second", &[("db retry", 50.0)]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn disabled_circuit_shows_as_not_closed() -> TestResult {
    let monitor = Monitor::install();
    let breaker = BreakerLayer::http("stock", BreakerConfig::default())?;
    breaker.handle().disable();
    let dashboard = monitor.minute(async {}).await;

    dashboard.assert_lines("Circuits that are not closed", &[("stock disabled", 1.0)]);
    Ok(())
}
