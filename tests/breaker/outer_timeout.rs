//! A textbook breaker inside a timeout layer, around a service that hangs.

use mainstay::Deadline;
use mainstay::breaker::{Cancelled, State};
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

#[tokio::test(start_paused = true)]
async fn request_that_may_wait_for_an_upload_does_not_count() {
    for (method, state) in [("GET", State::Open), ("POST", State::Closed)] {
        let layer = BreakerLayer::http("upstream", textbook()).unwrap();
        let circuit = layer.handle();
        let client = layer.layer(service_fn(|_: http::Request<()>| {
            std::future::pending::<Result<http::Response<()>, BoxError>>()
        }));
        let gateway = TimeoutLayer::new("gateway", LIMIT).unwrap().layer(client);
        let request = http::Request::builder().method(method).body(()).unwrap();
        gateway.oneshot(request).await.unwrap_err();
        assert_eq!(circuit.state(), state, "{method}");
    }
}
