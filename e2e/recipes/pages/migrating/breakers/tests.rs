use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::{future::pending, io};

use axum::{Router, body::Body};
use mainstay::breaker::BreakerLayer;
use mainstay::stack::{FunctionStack, Stack};
use tower::{Layer as _, ServiceExt as _};

use super::*;
use crate::migrating::situations;
use crate::ms;

#[test]
fn settings_of_each_library_are_valid() {
    for config in breakers() {
        config.validate().unwrap();
    }
}

/// Returns how many of 20 handlers with a deadline of 2 s reach a dependency that hangs.
async fn hung_calls(config: BreakerConfig, timeout: Duration) -> u32 {
    let stack = Stack::plain_client("db")
        .breaker(config)
        .timeout(timeout)
        .retry(1);
    let stack: FunctionStack = stack.build().unwrap().into();
    let calls = Arc::new(AtomicU32::new(0));
    let seen = Arc::clone(&calls);
    let hang = move || {
        seen.fetch_add(1, SeqCst);
        pending::<io::Result<()>>()
    };
    let app = Router::new()
        .fallback(move || async move { drop(stack.run(hang).await) })
        .layer(Stack::server("shop").deadline(ms(2000)).build().unwrap());
    for _ in 0..20 {
        let request = http::Request::new(Body::empty());
        app.clone().oneshot(request).await.unwrap();
    }
    calls.load(SeqCst)
}

#[tokio::test(start_paused = true)]
async fn hang_under_deadlines_opens_with_either_remedy() {
    let [_, _, gobreaker] = breakers();
    assert_eq!(hung_calls(gobreaker.clone(), ms(30_000)).await, 6);
    let ignoring = gobreaker.cancelled(Cancelled::Ignore);
    assert_eq!(hung_calls(ignoring.clone(), ms(1000)).await, 6);
    assert_eq!(hung_calls(ignoring, ms(30_000)).await, 20);
}

#[tokio::test(start_paused = true)]
async fn stack_has_the_results_and_runs_of_its_breaker_alone() {
    let name = "api";
    for situation in situations::COMMON {
        for config in breakers() {
            let alone = (
                BreakerLayer::new(name, config.clone()).unwrap(),
                mainstay::error::layer(),
            );
            let stack = Stack::plain_client(name)
                .breaker(config)
                .without_retry()
                .without_bulkhead()
                .without_timeout();
            let stack = stack.build().unwrap();
            let before = situation.through(|inner| alone.layer(inner)).await;
            let after = situation.through(|inner| stack.service(inner)).await;
            after.assert_same_work(&before);
        }
    }
}
