//! An error from `error_for_status` inside a stack counts as a response with that status.

use std::convert::Infallible;

use http::Request;
use mainstay::breaker::State;
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::stack::{ClientStack, FunctionStack, Outage as _, Stack};
use mainstay::{Executed, Kind, Rejection};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::backend::Step::{Hangs, Responds, Succeeds};
use crate::backend::{Backend, READ, WRITE, keyed};
use crate::clients::{ChainResult, chain, for_reqwest, http_stack, middleware, without_network};

async fn send(stack: &ClientStack, backend: &Backend, request: Request<String>) -> ChainResult {
    let raise = middleware(|request, extensions, next| {
        Box::pin(async { Ok(next.run(request, extensions).await?.error_for_status()?) })
    });
    let client = chain().with(stack.clone()).with(raise);
    let client = client.with(without_network(backend)).build();
    client.execute(request.try_into().unwrap()).await
}

#[tokio::test(start_paused = true)]
async fn raised_status_opens_the_circuit_only_if_it_is_a_5xx() {
    for (status, state) in [
        (400, State::Closed),
        (404, State::Closed),
        (500, State::Open),
    ] {
        let stack = for_reqwest(http_stack());
        let backend = Backend::new(&[Responds(status)]);
        for _ in 0..50 {
            assert!(send(&stack, &backend, WRITE.http()).await.is_err());
        }
        assert_eq!(stack.handle().breaker().unwrap().state(), state, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn raised_status_is_retried_as_its_response_is() {
    for (status, runs, outage) in [(404, 1, None), (503, 3, Some(Executed::Unknown))] {
        let backend = Backend::new(&[Responds(status)]);
        let result = send(&for_reqwest(http_stack()), &backend, READ.http()).await;
        assert_eq!(backend.runs(), runs, "{status}");
        assert_eq!(result.outage(), outage);
        assert_eq!(result.unwrap_err().status().unwrap(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_statuses_reads_a_raised_status() {
    let stack = for_reqwest(http_stack().retry_statuses([404]));
    for (status, is_retried) in [(404, true), (503, false)] {
        let backend = Backend::new(&[Responds(status), Succeeds]);
        let result = send(&stack, &backend, READ.http()).await;
        assert_eq!(result.is_ok(), is_retried, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn raised_status_of_a_duplicate_is_an_unknown_outcome() {
    for (status, runs) in [(409, 3), (401, 2)] {
        let backend = Backend::new(&[Hangs, Responds(status)]);
        let result = send(&for_reqwest(http_stack()), &backend, keyed(WRITE.http())).await;
        assert_eq!(backend.runs(), runs, "{status}");
        assert_eq!(result.outage(), Some(Executed::Unknown));
        let Err(reqwest_middleware::Error::Middleware(error)) = result else {
            panic!("not rejected: {result:?}");
        };
        let kind = error.downcast_ref().map(Rejection::kind);
        assert_eq!(kind, Some(Kind::OutcomeUnknown));
    }
}

#[tokio::test(start_paused = true)]
async fn raised_409_of_a_duplicate_is_retried_until_its_result() {
    let backend = Backend::new(&[Hangs, Responds(409), Succeeds]);
    let result = send(&for_reqwest(http_stack()), &backend, keyed(WRITE.http())).await;
    assert_eq!(result.unwrap().status(), 200);
}

#[tokio::test(start_paused = true)]
async fn raised_409_of_a_first_attempt_is_unknown_with_a_key() {
    // The error has lost the headers that show a duplicate of an earlier call.
    let backend = Backend::new(&[Responds(409)]);
    let result = send(&for_reqwest(http_stack()), &backend, keyed(WRITE.http())).await;
    assert_eq!(backend.runs(), 3);
    assert_eq!(result.outage(), Some(Executed::Unknown));
}

#[tokio::test(start_paused = true)]
async fn raised_status_that_can_hide_no_run_is_final() {
    for (request, status) in [(WRITE.http(), 409), (keyed(WRITE.http()), 401)] {
        let backend = Backend::new(&[Responds(status)]);
        let result = send(&for_reqwest(http_stack()), &backend, request).await;
        assert_eq!(backend.runs(), 1);
        assert_eq!(result.outage(), None);
        assert_eq!(result.unwrap_err().status().unwrap(), status);
    }
}

#[tokio::test(start_paused = true)]
async fn first_raised_409_of_a_generated_key_is_final() {
    let stack: ClientStack = http_stack().idempotency_keys().build().unwrap().into();
    for (steps, attempts, outage) in [
        (&[Responds(409)][..], 1, None),
        (&[Responds(502), Responds(409)], 3, Some(Executed::Unknown)),
    ] {
        let backend = Backend::new(steps);
        let result = send(&stack, &backend, WRITE.http()).await;
        assert_eq!((backend.runs(), result.outage()), (attempts, outage));
    }
}

#[tokio::test(start_paused = true)]
async fn generated_key_is_not_new_in_a_second_call() {
    // A worker keeps the request with its key, and sends it again later.
    let keep = service_fn(async |request: Request<String>| Ok::<_, Infallible>(request));
    let keys = IdempotencyKeyLayer::new("till").layer(keep);
    let Ok(request) = keys.oneshot(WRITE.http()).await;
    let stack = for_reqwest(http_stack());
    for outage in [None, Some(Executed::Unknown)] {
        let result = send(&stack, &Backend::new(&[Responds(409)]), request.clone()).await;
        assert_eq!(result.outage(), outage);
    }
}

#[tokio::test(start_paused = true)]
async fn workflow_retries_a_raised_409_if_it_accepts_the_rejection() {
    let workflow = FunctionStack::from(Stack::plain_client("workflow").retry(5).build().unwrap());
    for takes_step in [false, true] {
        let is_transient = |error: &reqwest_middleware::Error| match error {
            reqwest_middleware::Error::Reqwest(error) => error.is_status(),
            reqwest_middleware::Error::Middleware(error) => {
                let kind = error.downcast_ref().map(Rejection::kind);
                takes_step && kind == Some(Kind::OutcomeUnknown)
            }
        };
        let backend = Backend::new(&[Responds(503), Responds(409), Succeeds]);
        let stack = for_reqwest(http_stack());
        let write = || send(&stack, &backend, keyed(WRITE.http()));
        assert_eq!(
            workflow.run_if(is_transient, write).await.is_ok(),
            takes_step
        );
    }
}
