//! The stack that calls the test servers, and the results of a call.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body::{Body, Frame};
use mainstay::breaker::{BreakerConfig, BreakerHandle, BreakerLayer};
use mainstay::http::ByStatus;
use mainstay::retry::{RetryConfig, RetryHandle, RetryLayer};
use mainstay::{Classify, StackError};
use tower::{BoxError, Layer, Service, ServiceExt};

/// The result of one call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    /// `None` if the call failed with an error.
    status: Option<StatusCode>,
    attempts: u64,
    /// The calls that the breaker counted, and the failures among them.
    counted: (u64, u64),
}

/// Retried although the request is a POST, and counted each time.
pub(crate) const NOT_SENT: Seen = failed(3, 3);
/// Retried although the request is a POST, and never counted.
pub(crate) const NOT_SENT_UNCOUNTED: Seen = failed(3, 0);
/// A mistake of the caller.
pub(crate) const IGNORED: Seen = failed(1, 0);
/// A failure of the service. The POST may have run.
pub(crate) const FAILED: Seen = failed(1, 1);

/// The server responded to the first attempt with a redirect, which the caller received.
pub(crate) const REDIRECTED: Seen = Seen {
    status: Some(StatusCode::SEE_OTHER),
    attempts: 1,
    counted: (1, 0),
};

const fn failed(attempts: u64, failures: u64) -> Seen {
    Seen {
        status: None,
        attempts,
        counted: (failures, failures),
    }
}

/// The second attempt succeeded. `failures` were counted before.
pub(crate) const fn recovered(failures: u64) -> Seen {
    Seen {
        status: Some(StatusCode::OK),
        attempts: 2,
        counted: (failures + 1, failures),
    }
}

/// Sends the request through a retry and a circuit breaker for HTTP.
pub(crate) async fn call<S, B>(client: S, request: Request<Upload>) -> Seen
where
    S: Service<Request<Upload>, Response = Response<B>, Error: StackError> + Clone + 'static,
{
    call_by(ByStatus, client, request).await
}

/// Like [`call`], with another classifier.
pub(crate) async fn call_by<K, S, B>(by: K, client: S, request: Request<Upload>) -> Seen
where
    K: Classify<S::Response, S::Error> + Clone,
    S: Service<Request<Upload>, Response = Response<B>, Error: StackError> + Clone,
{
    let retry = RetryLayer::http("api", retries()).unwrap();
    let retry = retry.classify(by.clone());
    let breaker = BreakerLayer::http("api", BreakerConfig::default()).unwrap();
    let breaker = breaker.classify(by);
    let handles = (retry.handle(), breaker.handle());
    let result = retry.layer(breaker.layer(client)).oneshot(request).await;
    seen(result.ok().map(|response| response.status()), &handles)
}

pub(crate) fn retries() -> RetryConfig {
    RetryConfig::default().base_delay(Duration::from_millis(1))
}

pub(crate) fn seen(
    status: Option<StatusCode>,
    (retry, breaker): &(RetryHandle, BreakerHandle),
) -> Seen {
    let circuit = breaker.snapshot();
    Seen {
        status,
        attempts: retry.snapshot().further_attempts() + 1,
        counted: (circuit.calls(), circuit.failures()),
    }
}

/// Creates a POST with a small body and without a key, which is not safe to retry.
pub(crate) fn post(url: &str) -> Request<Upload> {
    Request::post(url).body(Upload::Whole).unwrap()
}

/// Creates a GET without a body.
pub(crate) fn get(url: &str) -> Request<Upload> {
    Request::get(url).body(Upload::Sent).unwrap()
}

/// Creates a POST whose body fails, as if its sender had disconnected.
pub(crate) fn broken_post(url: &str) -> Request<Upload> {
    Request::post(url).body(Upload::Failing).unwrap()
}

/// The body of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Upload {
    Whole,
    Failing,
    Sent,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let order = Frame::data(Bytes::from_static(b"order"));
        Poll::Ready(match std::mem::replace(&mut *self, Self::Sent) {
            Self::Whole => Some(Ok(order)),
            Self::Failing => Some(Err("the sender disconnected".into())),
            Self::Sent => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Sent)
    }
}
