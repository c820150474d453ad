//! Advice from the sections of `docs/retry.md`.

use std::future::ready;
use std::time::Duration;

use mainstay::retry::{Nested, RetryConfig, RetryLayer};
use mainstay::stack::{FunctionStack, Stack};
use test_support::{MS, SECOND};
use tokio::time::Instant;
use tower::{Layer as _, ServiceBuilder, ServiceExt as _};

use crate::growing_service::{Runs, get_request};

/// Returns the stack of "Wait for a service at start-up".
fn waiting_stack() -> FunctionStack {
    let retry = RetryConfig::from(100)
        .max_delay(Duration::from_secs(1))
        .max_waiting(1);
    let stack = Stack::plain_client("broker").retry(retry).without_breaker();
    stack.build().unwrap().into()
}

/// Returns whether the stack reaches a service that starts after `outage`.
async fn connects(stack: FunctionStack, outage: Duration) -> bool {
    let up_at = Instant::now() + outage;
    let connect = || ready((Instant::now() >= up_at).then_some(()).ok_or("refused"));
    stack.run(connect).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn start_up_wait_needs_more_than_many_attempts() {
    assert!(connects(waiting_stack(), 25 * SECOND).await);

    // These attempts would last for about 12 s.
    let retry = RetryConfig::from(100).max_delay(250 * MS);
    let attempts_only = Stack::plain_client("broker").retry(retry).build().unwrap();
    assert!(!connects(attempts_only.into(), 8 * SECOND).await);
}

/// The jitter's standard deviation is 3 s, so the range is over six of them on each side.
#[tokio::test(start_paused = true)]
async fn start_up_wait_ends_after_about_50_seconds() {
    let start = Instant::now();
    assert!(!connects(waiting_stack(), 600 * SECOND).await);
    let seconds = start.elapsed().as_secs();
    assert!((28..70).contains(&seconds), "{seconds} s");
}

#[tokio::test(start_paused = true)]
async fn inner_stack_retries_only_with_nested_retry() {
    let runs = Runs::default();
    let nested = Stack::client("prices").retry(RetryConfig::default().nested(Nested::Retry));
    for (builder, attempts) in [(Stack::client("prices"), 2), (nested, 6)] {
        let client = ServiceBuilder::new()
            .layer(RetryLayer::http("outer", 2).unwrap())
            .layer(builder.build().unwrap())
            .service(runs.failing_server());
        client.oneshot(get_request("/")).await.unwrap();
        assert_eq!(runs.take(), attempts);
    }

    // The outer stack does not retry this call.
    let nested = Stack::client("prices").retry(RetryConfig::default().nested(Nested::Retry));
    for (builder, attempts) in [(Stack::client("prices"), 1), (nested, 3)] {
        let inner = builder.build().unwrap().layer(runs.failing_server());
        let outer: FunctionStack = Stack::plain_client("outer")
            .retry(3)
            .build()
            .unwrap()
            .into();
        let call = || inner.clone().oneshot(get_request("/"));
        outer.run(call).await.unwrap();
        assert_eq!(runs.take(), attempts);
    }
}
