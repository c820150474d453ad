//! A textbook breaker inside a timeout layer, around a service that hangs.

use mainstay::Deadline;
use mainstay::breaker::{Cancelled, State};
use mainstay::http::ReplayBody;
use mainstay::stack::Stack;
use mainstay::timeout::TimeoutLayer;
use test_support::MS;
use tokio::time::{sleep, timeout};
use tower::service_fn;

use super::*;

const LIMIT: Duration = Duration::from_secs(2);

fn textbook() -> BreakerConfig {
    BreakerConfig::textbook(30 * SECOND).consecutive_failures(1)
}

/// Works for the time `before`, and then makes a call that hangs. A timeout layer ends both.
async fn hang_after(before: Duration, service: &Guarded) {
    let work = service_fn(async |()| {
        sleep(before).await;
        call(service, Act::hang()).await
    });
    let limited = TimeoutLayer::new("work", LIMIT).unwrap().layer(work);
    limited.oneshot(()).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn attempt_counts_from_nine_tenths_of_the_limit() {
    for (before, state) in [(0, State::Open), (200, State::Open), (201, State::Closed)] {
        let (service, handle) = breaker(textbook());
        hang_after(before * MS, &service).await;
        assert_eq!(handle.state(), state, "{before} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_deadline_does_not_count() {
    for (left, state) in [(LIMIT, State::Closed), (LIMIT + MS, State::Open)] {
        let (service, handle) = breaker(textbook());
        let work = hang_after(Duration::ZERO, &service);
        Deadline::within(left).scope(work).await;
        assert_eq!(handle.state(), state, "{left:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn caller_that_leaves_before_the_limit_does_not_count() {
    let (service, handle) = breaker(textbook());
    let work = hang_after(Duration::ZERO, &service);
    timeout(1999 * MS, work).await.unwrap_err();
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn setting_for_cancelled_calls_decides_instead() {
    for (least, state) in [(LIMIT, State::Open), (LIMIT + MS, State::Closed)] {
        let (service, handle) = breaker(textbook().cancelled(Cancelled::FailureAfter(least)));
        hang_after(Duration::ZERO, &service).await;
        assert_eq!(handle.state(), state, "{least:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_server_opens_its_clients_circuit() {
    let client = Stack::plain_client("upstream").breaker(textbook());
    let client = client.build().unwrap();
    let circuit = client.handle().breaker().unwrap().clone();
    let client = client.service(service_fn(|()| {
        std::future::pending::<std::io::Result<()>>()
    }));
    let handler = move || async move { client.oneshot(()).await.map_err(drop) };
    let server = Stack::server("shop").timeout(LIMIT).build().unwrap();
    let app = axum::Router::new().fallback(handler).layer(server);
    let request = http::Request::new(axum::body::Body::empty());
    let response = app.oneshot(request).await.unwrap();
    assert!(response.status().is_server_error());
    assert_eq!(circuit.state(), State::Open);
}

/// Sends `request` to a service that hangs, and returns the circuit's state after the timeout.
async fn state_after<B>(request: http::Request<B>) -> State {
    let layer = BreakerLayer::http("upstream", textbook()).unwrap();
    let client = layer.layer(service_fn(|_| {
        std::future::pending::<Result<http::Response<()>, BoxError>>()
    }));
    let gateway = TimeoutLayer::new("gateway", LIMIT).unwrap().layer(client);
    gateway.oneshot(request).await.unwrap_err();
    layer.handle().state()
}

#[tokio::test(start_paused = true)]
async fn forwarded_request_counts_only_without_a_body() {
    let forwarded = |method| {
        let from_axum = axum::extract::OriginalUri(http::Uri::default());
        http::Request::builder().method(method).extension(from_axum)
    };
    for (request, state) in [
        (http::Request::post("/"), State::Open),
        (forwarded("GET"), State::Open),
        (forwarded("GET").header("content-length", 5), State::Closed),
        (
            forwarded("GET").header("transfer-encoding", "chunked"),
            State::Closed,
        ),
        (forwarded("POST"), State::Closed),
    ] {
        let request = request.body(()).unwrap();
        let label = format!("{request:?}");
        assert_eq!(state_after(request).await, state, "{label}");
    }
}

#[tokio::test(start_paused = true)]
async fn recorded_body_counts_only_in_grpc() {
    for (method, kind, state) in [
        ("POST", "image/png", State::Closed),
        ("GET", "image/png", State::Closed),
        ("POST", "application/grpc", State::Open),
    ] {
        let request = http::Request::builder().method(method);
        let request = request.header("content-type", kind);
        let request = ReplayBody::record(request.body("data".to_owned()).unwrap(), 1024);
        assert_eq!(state_after(request).await, state, "{kind}");
    }
}
