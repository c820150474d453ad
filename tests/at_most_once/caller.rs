//! The client stack, and the evaluation of its responses.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use mainstay::http::{ByStatus, retry_after};
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Classify as _, Executed, Failure, Outcome, Pushback, StackError as _};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceBuilder};

use crate::network::Network;
use crate::server::Sent;

pub(crate) type Client = BoxCloneSyncService<Sent, Response<Bytes>, BoxError>;

/// A duplicate in flight is retried after the time that the server returned.
fn outcome_of(result: Result<&Response<Bytes>, &BoxError>) -> Outcome {
    match result {
        Ok(response) if response.status() == StatusCode::CONFLICT => {
            retry_after(response.headers()).map_or(Outcome::Success, |wait| {
                Outcome::Failure(Failure::transient().with_pushback(Pushback::After(wait)))
            })
        }
        other => ByStatus.classify(other),
    }
}

pub(crate) fn client(network: &Network, attempts: u32, limit: Duration) -> Client {
    let network = network.clone();
    let retry = RetryConfig::default().attempts(attempts);
    let limit = TimeoutConfig::default().limit(limit);
    let stack = ServiceBuilder::new()
        .layer(IdempotencyKeyLayer::http("payments"))
        .layer(
            RetryLayer::http("payments", retry)
                .unwrap()
                .classify(outcome_of),
        )
        .layer(TimeoutLayer::http("payments", limit).unwrap())
        .service_fn(move |request| network.clone().send(request));
    BoxCloneSyncService::new(stack)
}

pub(crate) fn request(payment: u64) -> Sent {
    let request = Request::post("/payments").header("x-payment", payment.to_string());
    request.body(Full::from("500")).unwrap()
}

/// Returns the kind of a problem response from a layer of the server.
pub(crate) fn kind(response: &Response<Bytes>) -> Option<String> {
    let problem: serde_json::Value = serde_json::from_slice(response.body()).ok()?;
    Some(problem["kind"].as_str()?.to_owned())
}

/// Returns true if the caller may conclude that nothing was done. Either its own side rejected the
/// request, or a layer of the server could not start it.
pub(crate) fn reports_nothing_happened(response: &Result<Response<Bytes>, BoxError>) -> bool {
    match response {
        Err(error) => error
            .rejection()
            .is_some_and(|rejection| rejection.executed() == Executed::No),
        Ok(response) => kind(response).is_some_and(|kind| {
            let not_started = [
                "bulkhead_full",
                "circuit_open",
                "not_ready",
                "queue_timeout",
                "shutting_down",
            ];
            not_started.contains(&&*kind)
        }),
    }
}
