//! A client without its feature causes one warning. The step `keys` runs this test without the
//! feature `hyper-util`, and the step `stores` runs it with that feature.

#[path = "../support/events.rs"]
#[expect(clippy::missing_panics_doc, reason = "only tests call these functions")]
pub mod events;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::{Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::retry::RetryLayer;
use mainstay::stack::Stack;
use mainstay::{Failure, Outcome, transport};
use tower::{BoxError, Layer as _, Service, ServiceExt as _, service_fn};

use events::Events;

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

    let boxed = client.clone().map_err(BoxError::from);
    let breaker = BreakerLayer::http("breaker", BreakerConfig::default()).unwrap();
    assert_eq!(warnings(breaker.layer(boxed.clone())).await, expected);
    let retry = |name| RetryLayer::http(name, 2).unwrap();
    assert_eq!(
        warnings(retry("retry").layer(boxed.clone())).await,
        expected
    );

    let classify = |_: Result<&_, &BoxError>| Outcome::Failure(Failure::transient());
    let own_classifier = retry("classifier").classify(classify).layer(boxed.clone());
    assert_eq!(warnings(own_classifier).await, 0);
    let wrapped = client.map_err(|error| BoxError::from(std::io::Error::other(error)));
    assert_eq!(warnings(retry("wrapped").layer(wrapped)).await, 0);

    // Only 32 names get a warning, and three have had theirs.
    let mut later = 0;
    for number in 0..40 {
        let retry = RetryLayer::http(format!("host {number}"), 2).unwrap();
        later += warnings(retry.layer(boxed.clone())).await;
    }
    assert_eq!(later, 29 * expected);
}

/// An error whose `Debug` text is costly, and panics if its writer fails.
struct CarelessError;

static DEBUG_CALLS: AtomicUsize = AtomicUsize::new(0);

impl fmt::Debug for CarelessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        DEBUG_CALLS.fetch_add(1, Ordering::Relaxed);
        f.write_str("CarelessError").unwrap();
        assert!(f.alternate(), "anyhow would print a backtrace");
        Ok(())
    }
}

impl fmt::Display for CarelessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bank is closed")
    }
}

impl std::error::Error for CarelessError {}

#[tokio::test(start_paused = true)]
async fn other_error_is_formatted_once_and_without_a_panic() {
    let client = service_fn(async |_| Err::<Response<String>, BoxError>(CarelessError.into()));
    let stack = Stack::client("careless").build().unwrap();
    assert_eq!(warnings(stack.service(client)).await, 0);
    assert_eq!(DEBUG_CALLS.load(Ordering::Relaxed), 1);
}
