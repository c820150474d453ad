//! A client without its feature causes one warning. The step `keys` runs this test without the
//! feature `hyper-util`, and the step `stores` runs it with that feature.

use std::fmt;

use http::{Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::retry::RetryLayer;
use mainstay::stack::Stack;
use mainstay::{Failure, Outcome, transport};
use test_support::Events;
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};

/// Sends requests without a host, and returns the warnings about the feature.
async fn warnings(service: impl Service<Request<String>> + Clone) -> usize {
    let events = Events::capture();
    for _ in 0..3 {
        assert!(service.clone().oneshot(Request::default()).await.is_err());
    }
    events.warnings_with("feature `hyper-util`").len()
}

#[tokio::test(start_paused = true)]
async fn client_error_warns_once_if_it_cannot_be_classified() {
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let error = client.request(Request::default()).await.unwrap_err();
    let expected = usize::from(transport::outcome(&error) != Outcome::Ignored);

    let stack = Stack::client("stack").build().unwrap();
    assert_eq!(warnings(stack.service(client.clone())).await, expected);

    let typed = mainstay::error::layer().layer(client.clone());
    let breaker = BreakerLayer::http("breaker", BreakerConfig::default()).unwrap();
    assert_eq!(warnings(breaker.layer(typed.clone())).await, expected);
    let retry = |name| RetryLayer::http(name, 2).unwrap();
    assert_eq!(
        warnings(retry("retry").layer(typed.clone())).await,
        expected
    );

    let classify = |_: Result<&_, &mainstay::Error<_>>| Outcome::Failure(Failure::transient());
    let own_classifier = retry("classifier").classify(classify).layer(typed.clone());
    assert_eq!(warnings(own_classifier).await, 0);
    let wrapped = client.map_err(|error| BoxError::from(std::io::Error::other(error)));
    assert_eq!(warnings(retry("wrapped").layer(wrapped)).await, 0);

    // Only 32 names get a warning, and three have had theirs.
    let mut later = 0;
    for number in 0..40 {
        let retry = RetryLayer::http(format!("host {number}"), 2).unwrap();
        later += warnings(retry.layer(typed.clone())).await;
    }
    assert_eq!(later, 29 * expected);
}

struct UnprintableError;

impl fmt::Debug for UnprintableError {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("a layer formatted the error")
    }
}

impl fmt::Display for UnprintableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bank is closed")
    }
}

impl std::error::Error for UnprintableError {}

#[tokio::test(start_paused = true)]
async fn debug_text_of_a_boxed_error_is_not_read() {
    let client = service_fn(async |_| Err::<Response<String>, BoxError>(UnprintableError.into()));
    let stack = Stack::client("unprintable").build().unwrap();
    assert_eq!(warnings(stack.service(client)).await, 0);
}
