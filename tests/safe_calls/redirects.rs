//! Only a failed connection to the attempt's own origin proves that the request was not sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use http::Response;
use mainstay::retry::RetryConfig;
use mainstay::stack::{HttpClient, Outage as _, Preset, Stack, StackBuilder};
use mainstay::{Executed, fallback};
use reqwest_middleware::Middleware;
use test_support::{MS, refusing_address};
use tower_http::follow_redirect::FollowRedirect;

use crate::backend::Step::{RedirectsTo, Refuses, Succeeds};
use crate::backend::{Backend, READ, WRITE};
use crate::clients::{
    at, boxed, chain, for_reqwest, http_stack, middleware, reqwest_client, send_with, status_of,
};

/// The default client, and the preset that also resends a POST after a failed connection.
fn stacks() -> [StackBuilder<HttpClient>; 2] {
    let model = Stack::preset(Preset::LanguageModel, "till");
    [Stack::client("till"), model].map(|it| it.retry(RetryConfig::from(3).base_delay(MS)))
}

fn redirecting_to_a_dead_host() -> Backend {
    Backend::new(&[RedirectsTo(refusing_address())])
}

#[tokio::test]
async fn send_with_does_not_resend_a_redirected_post() {
    for stack in stacks() {
        let backend = redirecting_to_a_dead_host();
        let request = at(backend.listen().await, WRITE.http());
        let result = send_with(&for_reqwest(stack), request).await;
        assert_eq!(backend.runs(), 1);
        assert_eq!(result.outage(), Some(Executed::Unknown));
        assert!(result.unwrap_err().is_connect());
    }
}

#[tokio::test]
async fn middleware_does_not_resend_a_redirected_post() {
    for stack in stacks() {
        let backend = redirecting_to_a_dead_host();
        let client = chain().with(for_reqwest(stack)).build();
        let result = client.execute(at(backend.listen().await, WRITE.http()));
        assert!(result.await.unwrap_err().is_connect());
        assert_eq!(backend.runs(), 1);
    }
}

#[tokio::test]
async fn redirected_read_and_listed_post_are_still_retried() {
    for stack in stacks() {
        let stack = for_reqwest(stack.retry_methods(["GET", "POST"]));
        for call in [READ, WRITE] {
            let backend = redirecting_to_a_dead_host();
            let request = at(backend.listen().await, call.http());
            assert!(send_with(&stack, request).await.is_err());
            assert_eq!(backend.runs(), 3);
        }
    }
}

#[tokio::test]
async fn post_that_its_own_origin_refuses_is_still_resent() {
    for stack in stacks() {
        let retries = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&retries);
        let stack = for_reqwest(stack.on_retry(move |_| {
            counter.fetch_add(1, Relaxed);
        }));
        let result = send_with(&stack, at(refusing_address(), WRITE.http())).await;
        assert_eq!(result.outage(), Some(Executed::No));
        assert_eq!(retries.load(Relaxed), 2);
    }
}

/// Returns a middleware that sends a copy of each answered request to a host that is down.
fn mirror_to_a_dead_host() -> impl Middleware {
    middleware(|request, extensions, next| {
        let mut copy = request.try_clone().unwrap();
        let port = refusing_address().port();
        copy.url_mut().set_port(Some(port)).unwrap();
        Box::pin(async move {
            next.run(request, extensions).await?;
            Ok(reqwest_client().execute(copy).await?)
        })
    })
}

#[tokio::test]
async fn refused_request_of_a_later_middleware_proves_nothing() {
    for stack in stacks() {
        let backend = Backend::new(&[Succeeds]);
        let client = chain().with(for_reqwest(stack));
        let client = client.with(mirror_to_a_dead_host()).build();
        let write = WRITE.http().map(|_| "12 EUR".to_owned());
        let result = client.execute(at(backend.listen().await, write)).await;
        assert_eq!(backend.runs(), 1);
        assert_eq!(result.outage(), Some(Executed::Unknown));
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_above_follow_redirect_proves_nothing() {
    // A 303 turns the write into a GET of another path, which the backend refuses.
    let redirect = RedirectsTo(refusing_address());
    let backend =
        Backend::from_fn(move |call, _| (MS, if call.is_write { redirect } else { Refuses }));
    let queued = fallback::from_fn(|_| Some(Response::new("queued")));
    let stack = http_stack().fallback(queued).build().unwrap();
    let client = boxed(stack.service(FollowRedirect::new(backend.clone())));

    assert_eq!(status_of(&client, WRITE.http()).await, None);
    assert_eq!(backend.attempts(), [(WRITE, redirect), (READ, Refuses)]);

    // A read still gets its three attempts, and then the fallback.
    assert_eq!(status_of(&client, READ.http()).await, Some(200));
    assert_eq!(backend.attempts().len(), 2 + 3);
}
