//! A retry without HTTP or gRPC that sends a call again after a timeout, inside `at_most_once()`.

use std::future::pending;
use std::io;

use mainstay::idempotency::{IdempotencyConfig, RunOnce};
use mainstay::retry::RetryConfig;
use mainstay::stack::{FunctionStack, Registry, Stack};
use tower::{ServiceExt as _, service_fn};

use crate::fixtures::{alone, assert_silent, assert_warned, store};
use crate::support::{Events, SECOND};

const TEXTS: &[&str] = &[
    "can run twice for one idempotency key",
    "name=bank",
    "harmless for a read",
    "either value ends this warning",
];

fn bank(retry: RetryConfig) -> FunctionStack {
    let stack = Stack::plain_client("bank").timeout(SECOND).retry(retry);
    stack.build().unwrap().into()
}

async fn time_out(stack: FunctionStack) {
    stack.run(pending::<io::Result<()>>).await.unwrap_err();
}

/// Runs `work` under three keys, and returns the log.
async fn log_of<F>(config: IdempotencyConfig, work: impl Fn() -> F) -> Events
where
    F: Future<Output = ()> + Send + 'static,
{
    let _alone = alone().await;
    let events = Events::capture();
    let once = RunOnce::new("pay", config, store()).unwrap();
    for key in ["a", "b", "c"] {
        let work = work();
        let run = once.run(key, move || async move {
            work.await;
            Ok::<_, ()>(())
        });
        run.await.unwrap();
    }
    events
}

#[tokio::test(start_paused = true)]
async fn retried_timeout_warns_once() {
    let bank = bank(RetryConfig::default());
    let events = log_of(IdempotencyConfig::at_most_once(), || time_out(bank.clone())).await;
    assert_warned(&events, TEXTS);
}

#[tokio::test(start_paused = true)]
async fn either_value_of_the_setting_is_silent() {
    for value in [true, false] {
        let bank = bank(RetryConfig::default().retry_timeouts(value));
        let events = log_of(IdempotencyConfig::at_most_once(), || time_out(bank.clone())).await;
        assert_silent(&events);
    }
}

#[tokio::test(start_paused = true)]
async fn reload_that_sets_the_default_value_is_silent() {
    let registry = Registry::new();
    let stack = Stack::plain_client("bank").registry(&registry);
    let bank: FunctionStack = stack.timeout(SECOND).build().unwrap().into();
    let file = serde_json::json!({ "bank": { "retry": { "retry_timeouts": true } } });
    registry.apply(file).unwrap();
    assert_silent(&log_of(IdempotencyConfig::at_most_once(), || time_out(bank.clone())).await);
}

#[tokio::test(start_paused = true)]
async fn call_that_may_run_twice_is_silent() {
    let bank = bank(RetryConfig::default());
    let events = log_of(IdempotencyConfig::at_least_once(), || {
        time_out(bank.clone())
    })
    .await;
    time_out(bank).await;
    assert_silent(&events);
}

#[tokio::test(start_paused = true)]
async fn retry_of_another_failure_is_silent() {
    let busy = async || {
        let query = || async { Err::<(), _>(io::Error::other("busy")) };
        bank(RetryConfig::default()).run(query).await.unwrap_err();
    };
    assert_silent(&log_of(IdempotencyConfig::at_most_once(), busy).await);
}

#[tokio::test(start_paused = true)]
async fn http_retry_of_a_get_is_silent() {
    let stack = Stack::client("bank").timeout(SECOND).build().unwrap();
    let began = tokio::time::Instant::now();
    let client = stack.boxed(service_fn(|_| {
        pending::<io::Result<http::Response<String>>>()
    }));
    let get = || {
        let call = client.clone().oneshot(http::Request::new(String::new()));
        async move { assert!(call.await.is_err()) }
    };
    assert_silent(&log_of(IdempotencyConfig::at_most_once(), get).await);
    assert_eq!(began.elapsed().as_secs(), 9, "each call has three attempts");
}
