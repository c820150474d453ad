//! Layers that `map_*` has replaced, or that several stacks share.

use std::time::Duration;

use mainstay::Rate;
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::quota::QuotaLayer;
use mainstay::retry::{Resend, RetryConfig, RetryLayer};
use mainstay::stack::{HttpClient, Preset, Registry, Stack, StackBuilder};
use mainstay::timeout::TimeoutLayer;
use serde_json::json;
use test_support::{MS, SECOND};
use tokio::time::Instant;

use crate::backend::Step::{Hangs, Resets, Responds, Succeeds};
use crate::backend::{Backend, Call, READ, WRITE};
use crate::clients::{Client, boxed, client, http_stack, status_of, transport};

/// Returns the seconds after which a hung write ends. A write has one attempt.
async fn seconds_of_hung_write(stack: StackBuilder<HttpClient>) -> u64 {
    let start = Instant::now();
    let client = client(stack, transport(&Backend::new(&[Hangs])));
    assert_eq!(status_of(&client, WRITE.http()).await, None);
    start.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn own_timeout_outlasts_a_shared_breakers_probe_lease() {
    let config = BreakerConfig::default().probe_lease(5 * SECOND);
    let shared = BreakerLayer::http("bank", config).unwrap();
    let old = || Stack::client("reports").map_breaker(|_| shared.clone());
    assert_eq!(seconds_of_hung_write(old()).await, 5);
    let stack = old().timeout(Duration::from_secs(30));
    assert_eq!(seconds_of_hung_write(stack).await, 30);
}

#[tokio::test(start_paused = true)]
async fn own_deadline_ends_a_call_before_a_shared_timeout() {
    let shared = TimeoutLayer::http("bank", 60 * SECOND).unwrap();
    let old = || Stack::preset(Preset::Interactive, "search").map_timeout(|_| shared.clone());
    assert_eq!(seconds_of_hung_write(old()).await, 60);
    let stack = old().deadline(Duration::from_secs(10));
    assert_eq!(seconds_of_hung_write(stack).await, 10);
}

#[tokio::test(start_paused = true)]
async fn setting_applies_once_the_new_layer_has_it() {
    let retry = |attempts: u32| RetryLayer::http("till", attempts).unwrap();
    http_stack()
        .retry(5)
        .map_retry(|_| retry(3))
        .build()
        .unwrap_err();

    let backend = Backend::new(&[Resets]);
    let client = client(http_stack().map_retry(|_| retry(5)), transport(&backend));
    status_of(&client, READ.http()).await;
    assert_eq!(backend.runs(), 5);
}

fn with_quota(stack: StackBuilder<HttpClient>, backend: &Backend) -> Client {
    let quota = QuotaLayer::http("till", Rate::per_second(100)).unwrap();
    boxed(
        stack
            .quota(quota)
            .build()
            .unwrap()
            .service(transport(backend)),
    )
}

async fn status_after_429(wrap: impl FnOnce(&Backend) -> Client) -> Option<u16> {
    let backend = Backend::new(&[Responds(429), Succeeds]);
    status_of(&wrap(&backend), WRITE.http()).await
}

#[tokio::test(start_paused = true)]
async fn resend_gives_the_post_of_a_layer_around_the_call() {
    let config = RetryConfig::default().resend(Resend::RateLimited);
    for (config, status) in [(RetryConfig::default(), 429), (config, 200)] {
        let retry = RetryLayer::http("till", config).unwrap();
        let quota = QuotaLayer::http("till", Rate::per_second(100)).unwrap();
        let stack = http_stack().retry(1).quota(quota).around_call(retry);
        let wrap = |to: &Backend| boxed(stack.build().unwrap().service(transport(to)));
        assert_eq!(status_after_429(wrap).await, Some(status));
    }
}

#[tokio::test(start_paused = true)]
async fn not_run_keeps_a_shared_layer_from_resending_a_post() {
    let config = RetryConfig::default().resend(Resend::NotRun);
    for (config, status) in [(RetryConfig::default(), 200), (config, 429)] {
        let shared = RetryLayer::http("till", config).unwrap();
        let stack = http_stack().map_retry(|_| shared.clone());
        assert_eq!(
            status_after_429(|to| with_quota(stack, to)).await,
            Some(status)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn own_breaker_keeps_a_short_deadline_from_the_others() {
    for (is_shared, state) in [(true, State::Open), (false, State::Closed)] {
        let shared = BreakerLayer::http("bank", BreakerConfig::default()).unwrap();
        let mut stack = Stack::client("till").deadline(10 * MS);
        if is_shared {
            stack = stack.map_breaker(|_| shared.clone());
        }
        let client = client(stack, transport(&Backend::new(&[Hangs])));
        let calls = (0..50).map(|id| status_of(&client, Call::write(id).http()));
        futures::future::join_all(calls).await;
        assert_eq!(shared.handle().state(), state);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_turn_on_a_breaker_that_reset_leaves_off() {
    let registry = Registry::new();
    let off = BreakerConfig::default().enabled(false);
    let stack = http_stack()
        .breaker(off)
        .registry(&registry)
        .build()
        .unwrap();
    let breaker = stack.handle().breaker().unwrap();
    let client = boxed(stack.service(transport(&Backend::new(&[Resets]))));
    let opens = async || {
        for id in 0..50 {
            status_of(&client, Call::write(id).http()).await;
        }
        breaker.state() == State::Open
    };
    breaker.reset();
    assert!(!opens().await);
    let on = json!({ "till": { "breaker": { "enabled": true } } });
    registry.apply(on).unwrap();
    assert!(opens().await);
}
