//! Readiness of the inner service before each attempt, and services that do not become ready again.

use std::time::Duration;

use mainstay::retry::{Replay as _, Retry, RetryConfig, RetryLayer, Stop, WindowedBudget};
use mainstay::{Deadline, Failure, Kind, Outcome};
use std::sync::Arc;
use test_support::{MS, SECOND, rejection};
use tokio::time::Instant;
use tower::buffer::BufferLayer;
use tower::limit::ConcurrencyLimitLayer;
use tower::{BoxError, Layer, Service, ServiceBuilder, ServiceExt};
use tower_test::mock::{self, Handle, Mock};

use crate::fixtures::*;
use crate::stops::stops;

#[tokio::test(start_paused = true)]
async fn attempts_pass_a_concurrency_limit_and_a_buffer() {
    let server = Server::new([fail(), fail(), OK]);
    let limited = ConcurrencyLimitLayer::new(1).layer(server.handle());
    let service = layer(exact()).layer(limited);
    service.oneshot(Request::default()).await.unwrap();
    assert_eq!(server.calls(), 3);

    let failing = |_: u8| async { Err::<u8, BoxError>("failed".into()) };
    let mut service = ServiceBuilder::new()
        .layer(RetryLayer::new("test", exact()).unwrap())
        .layer(BufferLayer::new(1))
        .layer(ConcurrencyLimitLayer::new(1))
        .service_fn(failing);
    for _ in 0..3 {
        let error = service.ready().await.unwrap().call(1).await.unwrap_err();
        assert_eq!(error.to_string(), "failed");
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_call_holds_no_capacity_of_the_inner_service() {
    let server = Server::new([fail(), OK]);
    let limited = ConcurrencyLimitLayer::new(1).layer(server.handle());
    let service = layer(exact().base_delay(SECOND)).layer(limited);
    let waits = tokio::spawn(service.clone().oneshot(Request::default()));
    tokio::time::sleep(MS).await;
    let start = Instant::now();
    service.oneshot(Request::default()).await.unwrap();
    assert_eq!(Instant::now(), start, "it did not wait for the other call");
    waits.await.unwrap().unwrap();
}

type ByStatus = fn(Result<&u16, &BoxError>) -> Outcome;

/// A mock service that becomes ready only when the test allows it: first for one call.
struct Upstream {
    service: Retry<Mock<u8, u16>, ByStatus>,
    handle: Handle<u8, u16>,
    layer: RetryLayer<ByStatus>,
    budget: Arc<WindowedBudget>,
}

fn upstream(config: RetryConfig) -> Upstream {
    fn classify(result: Result<&u16, &BoxError>) -> Outcome {
        match result {
            Ok(503) | Err(_) => Outcome::Failure(Failure::transient()),
            Ok(_) => Outcome::Success,
        }
    }
    let (mock, mut handle) = mock::pair();
    handle.allow(1);
    let budget = Arc::new(WindowedBudget::default());
    let layer = RetryLayer::new("test", config)
        .unwrap()
        .classify(classify as ByStatus)
        .budget(Arc::clone(&budget));
    Upstream {
        service: layer.layer(mock),
        handle,
        layer,
        budget,
    }
}

impl Upstream {
    fn call(&self) -> tokio::task::JoinHandle<Result<u16, BoxError>> {
        let mut service = self.service.clone();
        tokio::spawn(async move { service.ready().await?.call(7).await })
    }

    async fn responds(&mut self, status: u16) {
        let (_, respond) = self.handle.next_request().await.unwrap();
        respond.send_response(status);
    }

    async fn fails(&mut self) {
        let (_, respond) = self.handle.next_request().await.unwrap();
        respond.send_error("failed");
    }
}

#[tokio::test(start_paused = true)]
async fn unready_service_ends_the_call_with_the_last_response() {
    let start = Instant::now();
    let mut upstream = upstream(exact());
    let call = upstream.call();
    upstream.responds(503).await;
    assert_eq!(call.await.unwrap().unwrap(), 503, "the last response");
    assert_eq!(start.elapsed(), 150 * MS, "the wait, and the bound");
    assert_eq!(stops(&upstream.layer.handle()), [(Stop::NotReady, 1)]);
    assert_eq!(
        upstream.budget.balance(),
        40,
        "the unsent retry is refunded"
    );
}

#[tokio::test(start_paused = true)]
async fn unready_service_ends_the_call_with_the_last_error() {
    for ready_max in [Duration::ZERO, 100 * MS] {
        let mut upstream = upstream(exact().ready_max(ready_max));
        let call = upstream.call();
        upstream.fails().await;
        let error = call.await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "failed");
        assert_eq!(stops(&upstream.layer.handle()), [(Stop::NotReady, 1)]);
    }
}

#[tokio::test(start_paused = true)]
async fn unready_service_logs_one_warning() {
    let events = test_support::Events::capture();
    let mut upstream = upstream(exact());
    for _ in 0..3 {
        upstream.handle.allow(1);
        let call = upstream.call();
        upstream.fails().await;
        call.await.unwrap().unwrap_err();
    }
    assert_eq!(stops(&upstream.layer.handle()), [(Stop::NotReady, 3)]);
    let mut warnings = events.lines();
    warnings.retain(|line| line.level == tracing::Level::WARN);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].fields.contains("`ready_max`"), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_waits_for_readiness_up_to_ready_max() {
    let start = Instant::now();
    let mut upstream = upstream(exact());
    let call = upstream.call();
    upstream.responds(503).await;
    tokio::time::sleep(149 * MS).await;
    upstream.handle.allow(1);
    upstream.responds(200).await;
    assert_eq!(call.await.unwrap().unwrap(), 200);
    assert_eq!(start.elapsed(), 149 * MS);
    assert_eq!(stops(&upstream.layer.handle()), []);
}

#[tokio::test(start_paused = true)]
async fn readiness_error_ends_the_call() {
    let mut upstream = upstream(exact());
    let call = upstream.call();
    upstream.responds(503).await;
    tokio::time::sleep(60 * MS).await;
    upstream.handle.send_error("broken");
    assert_eq!(call.await.unwrap().unwrap_err().to_string(), "broken");
    assert_eq!(stops(&upstream.layer.handle()), [(Stop::NotReady, 1)]);
    assert_eq!(upstream.budget.balance(), 40);
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_the_wait_for_readiness() {
    let start = Instant::now();
    let mut upstream = upstream(exact());
    let mut service = upstream.service.clone();
    let call = async move { service.ready().await?.call(7).await };
    let call = tokio::spawn(Deadline::within(80 * MS).scope(call));
    upstream.responds(503).await;
    assert_eq!(call.await.unwrap().unwrap(), 503, "the last response");
    assert_eq!(start.elapsed(), 80 * MS);
    assert_eq!(stops(&upstream.layer.handle()), [(Stop::Deadline, 1)]);
}

#[tokio::test(start_paused = true)]
async fn largest_ready_max_waits_indefinitely() {
    let mut upstream = upstream(exact().ready_max(Duration::MAX));
    let call = upstream.call();
    upstream.responds(503).await;
    tokio::time::sleep(3600 * SECOND).await;
    upstream.handle.allow(1);
    upstream.responds(200).await;
    assert_eq!(call.await.unwrap().unwrap(), 200);
}

#[test]
fn by_clone_treats_every_copy_as_safe_and_intact() {
    let rule = mainstay::retry::ByClone;
    let copy = rule.copy(&1).unwrap();
    assert!(rule.is_safe(&copy) && rule.is_intact(&copy));
}

#[tokio::test(start_paused = true)]
async fn service_gives_access_to_the_inner_service() {
    let server = Server::new([OK]);
    let mut service = layer(exact()).layer(server.handle());
    service.get_mut().ready().await.unwrap();
    service.call(Request::default()).await.unwrap();
    assert_eq!(service.get_ref().calls(), 1);
    assert_eq!(service.into_inner().calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn expired_call_releases_the_permit_of_an_inner_limit() {
    let server = Server::new([OK]);
    let mut idle = layer(exact()).layer(ConcurrencyLimitLayer::new(1).layer(server.handle()));
    let other = idle.clone();
    let late = async { idle.ready().await.unwrap().call(Request::default()).await };
    let result = Deadline::within(Duration::ZERO).scope(late).await;
    assert_eq!(rejection(result).kind(), Kind::DeadlineExceeded);

    let call = tokio::time::timeout(SECOND, other.oneshot(Request::default()));
    call.await.expect("the permit is free").unwrap();
    idle.oneshot(Request::default()).await.unwrap();
    assert_eq!(server.calls(), 2);
}
