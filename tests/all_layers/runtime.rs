//! Outside a tokio runtime, a layer that must wait panics, and does not hang.

use std::future::pending;
use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use futures::executor::block_on;
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use mainstay::Deadline;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use test_support::SECOND;
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

#[track_caller]
fn assert_panics<T>(layer: &str, call: impl Future<Output = T>) {
    let ended = block_on(AssertUnwindSafe(call).catch_unwind());
    let Err(panic) = ended else {
        panic!("{layer} did not have to wait");
    };
    let message = panic.downcast_ref::<String>().expect("a message");
    assert!(message.contains("Tokio 1.x runtime"), "{layer}: {message}");
}

async fn hangs((): ()) -> Result<(), BoxError> {
    pending().await
}

async fn fails((): ()) -> Result<(), BoxError> {
    Err("failed".into())
}

#[test]
fn waiting_layer_without_runtime_panics() {
    let timeout = TimeoutLayer::new("a", TimeoutConfig::default()).unwrap();
    assert_panics("timeout", timeout.layer(service_fn(hangs)).oneshot(()));

    let retry = RetryLayer::new("a", RetryConfig::default()).unwrap();
    assert_panics("retry", retry.layer(service_fn(fails)).oneshot(()));

    let breaker = BreakerLayer::new("a", BreakerConfig::default().min_calls(1)).unwrap();
    let mut service = breaker.not_ready_while_open().layer(service_fn(fails));
    assert!(block_on(service.ready()).is_ok());
    assert!(block_on(service.call(())).is_err());
    assert_panics("breaker", service.ready());

    let one = BulkheadConfig::default()
        .concurrency(1)
        .queue(1)
        .max_wait(SECOND);
    let bulkhead = BulkheadLayer::new("a", one)
        .unwrap()
        .layer(service_fn(hangs));
    let mut running = Box::pin(bulkhead.clone().oneshot(()));
    assert!(running.as_mut().now_or_never().is_none());
    assert_panics("bulkhead", bulkhead.oneshot(()));
}

#[test]
fn deadline_and_body_timeout_without_runtime_panic() {
    let deadline = DeadlineClientLayer::new("a", DeadlineClientConfig::default()).unwrap();
    let call = deadline.layer(service_fn(|_: Request<()>| {
        pending::<Result<(), BoxError>>()
    }));
    let call = Deadline::within(SECOND).scope(call.oneshot(Request::new(())));
    assert_panics("deadline", call);

    let body = BodyTimeoutLayer::new("a", BodyTimeoutConfig::default()).unwrap();
    let stalls = || {
        StreamBody::new(futures::stream::pending::<
            Result<http_body::Frame<&[u8]>, BoxError>,
        >())
    };
    let service = body.layer(service_fn(move |_: Request<()>| async move {
        Ok::<_, BoxError>(Response::new(stalls()))
    }));
    let response = block_on(service.oneshot(Request::new(()))).unwrap();
    assert_panics("body_timeout", response.into_body().collect());
}

#[test]
fn request_with_key_needs_runtime_immediately() {
    let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
    let keys = ByMessageId::new(|(): &()| Some("one"));
    let config = IdempotencyConfig::at_most_once();
    let once = IdempotencyLayer::new("a", config, keys, DoneOnly::new(), store).unwrap();
    let once = once.single_tenant().layer(service_fn(hangs));
    assert_panics("idempotency", once.oneshot(()));
}
