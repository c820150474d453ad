//! The retry budget without a reserve, and the textbook breaker under an outer timeout.

use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer, Cancelled, State};
use mainstay::retry::RetryConfig;
use mainstay::timeout::TimeoutLayer;
use test_support::{MS, SECOND};
use tower::Layer as _;

use crate::backend::Step::{Hangs, Responds, Succeeds};
use crate::backend::{Backend, Call, READ};
use crate::clients::{bare, boxed, client, http_stack, status_of, transport};

const CALLS: u32 = 1000;

/// Returns the number of retries, if every second call fails at its first attempt.
async fn retries(config: RetryConfig) -> usize {
    let backend = Backend::from_fn(|call, earlier| match (call.id % 2, earlier) {
        (0, 0) => (MS, Responds(500)),
        _ => (MS, Succeeds),
    });
    let client = client(http_stack().retry(config), transport(&backend));
    for id in 0..CALLS {
        status_of(&client, Call::read(id).http()).await;
    }
    backend.runs() - CALLS as usize
}

#[tokio::test(start_paused = true)]
async fn budget_without_a_reserve_limits_all_retries() {
    assert_eq!(retries(RetryConfig::default()).await, 500);
    let in_code = RetryConfig::default().budget_reserve(0);
    let in_file: RetryConfig = toml::from_str("budget_reserve = 0").unwrap();
    for config in [in_code, in_file] {
        let retries = retries(config).await;
        assert!((150..=210).contains(&retries), "{retries}");
    }
}

async fn state_after_an_outer_timeout(config: BreakerConfig) -> State {
    let breaker = BreakerLayer::http("till", config).unwrap();
    let handle = breaker.handle();
    let layers = (TimeoutLayer::new("till", SECOND).unwrap(), breaker);
    let client = boxed(layers.layer(bare(&Backend::new(&[Hangs]))));
    status_of(&client, READ.http()).await;
    handle.state()
}

#[tokio::test(start_paused = true)]
async fn textbook_breaker_can_ignore_an_outer_timeout() {
    let old = || BreakerConfig::textbook(30 * SECOND).consecutive_failures(1);
    assert_eq!(state_after_an_outer_timeout(old()).await, State::Open);
    let config = old().cancelled(Cancelled::FailureAfter(Duration::MAX));
    assert_eq!(state_after_an_outer_timeout(config).await, State::Closed);
}
