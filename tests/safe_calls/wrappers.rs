//! A user's type keeps the rules of the type that it wraps. The law in `generated` covers more.

use std::assert_matches;
use std::io;

use http::{Request, Response};
use mainstay::context::Ambient;
use mainstay::http::{ByStatus, QuotaFields, RequestContext, SafeMethods};
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::retry::RetryLayer;
use mainstay::{Error, Failure, Outcome, error};
use test_support::SECOND;
use tokio::time::Instant;
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::backend::Step::Resets;
use crate::backend::{Backend, READ, WRITE, keyed};
use crate::clients::{bare, boxed, status_of};
use crate::wrapped::Wrapped;

#[tokio::test(start_paused = true)]
async fn wrapped_rule_in_a_layer_from_new_retries_only_own_keys() {
    for (is_from_caller, ignores_keys, runs) in
        [(false, false, 3), (true, false, 1), (false, true, 1)]
    {
        let mut retry = RetryLayer::new("till", 3).unwrap().classify(ByStatus);
        if ignores_keys {
            retry = retry.ignore_keys();
        }
        let backend = Backend::new(&[Resets]);
        let retry = retry.replay(Wrapped(SafeMethods::default()));
        let mut request = keyed(WRITE.http());
        if is_from_caller {
            let from_axum = axum::extract::OriginalUri(request.uri().clone());
            request.extensions_mut().insert(from_axum);
        }
        status_of(&boxed(retry.layer(bare(&backend))), request).await;
        assert_eq!(backend.runs(), runs, "{is_from_caller}, {ignores_keys}");
    }
}

#[tokio::test(start_paused = true)]
async fn list_of_methods_that_cannot_be_read_repeats_nothing() {
    let retry = RetryLayer::new("till", 3).unwrap();
    let retry = retry.context(RequestContext::default());
    let retry = retry.retry_methods(["GET"]).unwrap().context(Ambient);
    let backend = Backend::new(&[Resets]);
    status_of(&boxed(retry.layer(bare(&backend))), WRITE.http()).await;
    assert_eq!(backend.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn own_classifier_accepts_an_error_that_borrows() {
    type Borrowed<'a> = Result<Response<()>, Error<&'a str>>;
    async fn call(text: &str) -> Borrowed<'_> {
        let classify =
            |_: Result<&Response<()>, &Error<&str>>| Outcome::Failure(Failure::permanent());
        let retry = RetryLayer::http("till", 3).unwrap().classify(classify);
        let failing = service_fn(move |_: Request<String>| std::future::ready(Err(text)));
        (retry, error::layer())
            .layer(failing)
            .oneshot(READ.http())
            .await
    }
    let text = String::from("no connection");
    assert_matches!(call(&text).await, Err(Error::Inner("no connection")));
}

#[tokio::test(start_paused = true)]
async fn wrapped_reader_keeps_the_limits_of_routes_apart() {
    let server = service_fn(async |request: Request<()>| {
        let route = request.uri().path();
        let response = Response::builder()
            .header("x-ratelimit-resource", route)
            .header("x-ratelimit-limit", 100)
            .header(
                "x-ratelimit-remaining",
                if route == "/search" { 0 } else { 99 },
            )
            .header("x-ratelimit-reset-after", 10);
        io::Result::Ok(response.body(()).unwrap())
    });
    let quota = QuotaLayer::http("till", QuotaConfig::default()).unwrap();
    let client = (quota.reports(Wrapped(QuotaFields)), error::layer()).layer(server);
    let start = Instant::now();
    for route in ["/items", "/search", "/items"] {
        let request = Request::get(route).body(()).unwrap();
        client.clone().oneshot(request).await.unwrap();
    }
    assert!(start.elapsed() < SECOND);
}
