//! Settings and orders of layers that let an HTTP client repeat more, or open its circuit sooner.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use http::{Request, Response};
use mainstay::breaker::{BreakerConfig, Rule, State};
use mainstay::fallback::{self, FromFn};
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{ClientStack, FunctionStack, HttpClient, Outage as _, Stack, StackBuilder};
use mainstay::{Deadline, Executed};
use test_support::{MS, SECOND, refusing_address};
use tokio::time::sleep;
use tower::ServiceExt as _;
use tower_http::follow_redirect::FollowRedirect;

use crate::backend::Step::{Refuses, Responds};
use crate::backend::{Backend, Call, READ, WRITE, keyed};
use crate::clients::{
    ChainResult, boxed, chain, client, for_reqwest, http_stack, middleware, status_of, transport,
    without_network,
};

async fn search_by_post(answer: FromFn<Response<&'static str>>) -> Option<u16> {
    let stack = http_stack().fallback(answer).build().unwrap();
    let client = boxed(stack.service(transport(&Backend::new(&[Refuses]))));
    status_of(&client, WRITE.http()).await
}

#[tokio::test(start_paused = true)]
async fn from_fn_gives_the_fallback_of_a_search_by_post() {
    let response = Response::new("[]");
    assert_eq!(
        search_by_post(fallback::value(response.clone())).await,
        None
    );
    let answer = fallback::from_fn(move |_| Some(response.clone()));
    assert_eq!(search_by_post(answer).await, Some(200));
}

/// Sends `request` with `error_for_status` inside the stack.
async fn send_raising(stack: ClientStack, to: &Backend, request: Request<String>) -> ChainResult {
    let raise = middleware(|request, extensions, next| {
        Box::pin(async { Ok(next.run(request, extensions).await?.error_for_status()?) })
    });
    let client = chain().with(stack).with(raise).with(without_network(to));
    client.build().execute(request.try_into().unwrap()).await
}

#[tokio::test(start_paused = true)]
async fn retry_statuses_gives_the_retry_of_a_raised_403() {
    let listed = || http_stack().retry_statuses([403, 429, 502, 503, 504]);
    for (stack, status, runs) in [
        (http_stack(), 403, 1),
        (listed(), 403, 3),
        (listed(), 503, 3),
    ] {
        let backend = Backend::new(&[Responds(status)]);
        let result = send_raising(for_reqwest(stack), &backend, READ.http()).await;
        result.unwrap_err();
        assert_eq!(backend.runs(), runs, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_key_makes_a_raised_409_unknown() {
    for (request, outage) in [
        (WRITE.http(), None),
        (keyed(WRITE.http()), Some(Executed::Unknown)),
    ] {
        let stack = http_stack().idempotency_keys().build().unwrap();
        let result = send_raising(stack.into(), &Backend::new(&[Responds(409)]), request).await;
        assert_eq!(result.outage(), outage);
    }
}

#[tokio::test(start_paused = true)]
async fn post_is_resent_with_follow_redirect_outside() {
    let backend = Backend::new(&[Refuses]);
    let inside = FollowRedirect::new(backend.clone());
    let client_of_old = boxed(http_stack().build().unwrap().service(inside));
    status_of(&client_of_old, WRITE.http()).await;
    assert_eq!(backend.attempts().len(), 1);

    let backend = Backend::new(&[Refuses]);
    let outside = FollowRedirect::new(client(http_stack(), transport(&backend)));
    outside.oneshot(WRITE.http()).await.unwrap_err();
    assert_eq!(backend.attempts().len(), 3);
}

#[tokio::test]
async fn post_is_resent_if_its_host_changes_outside() {
    let change_host = || {
        middleware(|mut request, extensions, next| {
            *request.url_mut() = format!("http://{}/", refusing_address()).parse().unwrap();
            Box::pin(next.run(request, extensions))
        })
    };
    let retries = Arc::new(AtomicU32::new(0));
    let stack = || {
        let retries = Arc::clone(&retries);
        let stack = Stack::client("till").retry(RetryConfig::from(3).base_delay(MS));
        for_reqwest(stack.on_retry(move |_| {
            retries.fetch_add(1, Relaxed);
        }))
    };
    let inside = chain().with(stack()).with(change_host());
    let outside = chain().with(change_host()).with(stack());
    for (chain, expected) in [(inside, 0), (outside, 2)] {
        let write = chain.build().post("http://till.invalid/").body("12 EUR");
        write.send().await.unwrap_err();
        assert_eq!(retries.swap(0, Relaxed), expected);
    }
}

/// Returns the state of the circuit just after a burst of reads has failed.
async fn state_after_burst(stack: StackBuilder<HttpClient>) -> State {
    let retry = RetryConfig::from(3).base_delay(SECOND).jitter(Jitter::None);
    let stack = stack.retry(retry).build().unwrap();
    let client = boxed(stack.service(transport(&Backend::new(&[Responds(502)]))));
    for id in 0..25 {
        tokio::spawn(client.clone().oneshot(Call::read(id).http()));
    }
    sleep(5 * MS).await;
    stack.handle().breaker().unwrap().state()
}

#[tokio::test(start_paused = true)]
async fn rule_ratio_opens_the_circuit_at_the_first_burst() {
    assert_eq!(state_after_burst(http_stack()).await, State::Closed);
    let breaker = BreakerConfig::default().rule(Rule::Ratio);
    assert_eq!(
        state_after_burst(http_stack().breaker(breaker)).await,
        State::Open
    );
}

#[tokio::test(start_paused = true)]
async fn unwrap_or_gives_the_deadline_without_a_limit() {
    let current = Deadline::NEVER.scope(async { Deadline::current() }).await;
    assert_eq!(current, None);
    assert_eq!(current.unwrap_or(Deadline::NEVER), Deadline::NEVER);
}

#[test]
fn deadline_is_found_by_its_kind() {
    let stack = Stack::plain_client("till")
        .deadline(SECOND)
        .build()
        .unwrap();
    let stack = FunctionStack::from(stack);
    let parts = stack.handle().parts();
    assert_eq!(parts.iter().filter(|it| it.kind() == "deadline").count(), 1);
}
