//! The fallback of a plain stack, and a plain stack around HTTP.

use axum::body::Body;
use http::Response;
use mainstay::fallback;
use mainstay::http::SafeMethods;
use mainstay::retry::RetryConfig;
use mainstay::stack::{PlainClient, StackBuilder};

use crate::backend::Step::{Hangs, Resets};
use crate::backend::{Backend, Call, READ, Step, WRITE};
use crate::clients::{Client, boxed, client, http_stack, plain_stack, status_of, transport};

type Builder = StackBuilder<PlainClient>;

/// Returns the number of attempts, and whether the fallback has responded.
async fn with_fallback(stack: Builder, step: Step) -> (usize, bool) {
    let stack = stack.fallback(fallback::value(0)).build().unwrap();
    let backend = Backend::new(&[step]);
    let result = stack.run(|| backend.run(READ)).await;
    (backend.runs(), result.is_ok())
}

#[tokio::test(start_paused = true)]
async fn fallback_returns_with_and_without_retries() {
    for fault in [Resets, Hangs] {
        assert_eq!(with_fallback(plain_stack(), fault).await, (1, false));
        assert_eq!(
            with_fallback(plain_stack().retry(3), fault).await,
            (3, true)
        );

        let old = || plain_stack().retry(1);
        assert_eq!(with_fallback(old(), fault).await, (1, false));
        let stack = old().retry(RetryConfig::from(1).retry_timeouts(true));
        assert_eq!(with_fallback(stack, fault).await, (1, true));
    }
}

/// Returns the number of attempts after a reset, and whether the fallback has responded.
async fn around_http(wrap: impl FnOnce(&Backend) -> Client, call: Call) -> (usize, bool) {
    let backend = Backend::new(&[Resets]);
    let status = status_of(&wrap(&backend), call.http()).await;
    (backend.runs(), status.is_some())
}

#[tokio::test(start_paused = true)]
async fn safe_methods_gives_the_reads_around_http() {
    let old = || plain_stack().fallback(fallback::from_fn(|_| Some(Response::new(Body::empty()))));
    let only_retry = |to: &Backend| boxed(old().retry(3).build().unwrap().service(transport(to)));
    assert_eq!(around_http(only_retry, READ).await, (1, false));

    let with_rule = |to: &Backend| {
        let stack = old()
            .retry(3)
            .map_retry(|retry| retry.replay(SafeMethods::default()));
        boxed(stack.build().unwrap().service(transport(to)))
    };
    assert_eq!(around_http(with_rule, READ).await, (3, true));
    assert_eq!(around_http(with_rule, WRITE).await, (1, false));

    let of_http = |to: &Backend| client(http_stack(), transport(to));
    assert_eq!(around_http(of_http, READ).await.0, 3);
}
