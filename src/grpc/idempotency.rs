//! Decides by status code which results the idempotency layer stores.

use http::{HeaderMap, HeaderValue, StatusCode};

use crate::http::{StatusClass, StoragePolicy, Verdict, Verdicts};
use crate::idempotency::OnError;

use super::Code;
use super::pushback::GRPC_RETRY_PUSHBACK_MS;

/// Decides by status code, in the headers or in the trailers, what the idempotency layer does with
/// a result. For [`RecordResponse`](crate::http::RecordResponse).
///
/// | Code | [`at_most_once`](Self::at_most_once) | [`at_least_once`](Self::at_least_once) |
/// |---|---|---|
/// | `ABORTED`, `RESOURCE_EXHAUSTED`, `UNAVAILABLE` | unknown: a replay would ask for a retry that can never succeed | release |
/// | `UNKNOWN`, `INTERNAL`, `DATA_LOSS` | keep: a layer cannot see how much the handler did before it failed | release |
/// | `CANCELLED`, `DEADLINE_EXCEEDED` | keep | unknown: the work may still take effect |
/// | none: the response broke off | unknown | release |
/// | all others | keep: the call completed | keep |
/// | a rejection by an inner layer | by its [`Executed`](crate::Executed) | by its `Executed` |
/// | a rejection with `Executed::No`, below a layer that declares [`frees_key`](super::RespondLayer::frees_key) | release | release |
/// | another error | tombstone | release |
///
/// If no retry can get a result, a status that asks for one gets `grpc-retry-pushback-ms: -1`. The
/// client then keeps the handler's own code, instead of `FAILED_PRECONDITION` for its retry.
///
/// # No code proves that nothing ran
/// A client library reports `UNAVAILABLE` if a connection breaks during a call, and
/// `RESOURCE_EXHAUSTED` if a response is too large for it. A handler that forwards the code of
/// another service may therefore have done all of its work.
///
/// A handler that did nothing can report that in two ways:
///
/// - It calls [`release_key`](crate::idempotency::release_key).
/// - It adds [`Executed::No`](crate::Executed) to the extensions of its response.
///
/// If a service is known to return a code only before it starts to work, configure that:
/// `.code(Code::Unavailable, Verdict::Release)`.
///
/// Put authentication outside of the idempotency layer, or a replay skips it. `UNAUTHENTICATED` and
/// `PERMISSION_DENIED` are also stored like any other result, and would be replayed to a caller
/// that has logged in since.
///
/// The default is derived from the layer's
/// [`IdempotencyConfig`](crate::idempotency::IdempotencyConfig).
#[derive(Clone, Debug, Default)]
pub struct ResultPolicy(Verdicts<Code>);

impl ResultPolicy {
    /// Never runs a request again once it has started.
    pub const fn at_most_once() -> Self {
        Self(Verdicts::new(Some(OnError::Tombstone)))
    }

    /// Lets a failed request run again. For handlers that are safe to retry after a failure, such
    /// as those with a single transaction.
    pub const fn at_least_once() -> Self {
        Self(Verdicts::new(Some(OnError::Release)))
    }

    /// Treats the outcome as unknown after every code that may mean a failure, and after an error
    /// other than a rejection.
    #[must_use]
    pub const fn unknown_on_server_error(mut self) -> Self {
        self.0.failure = Some(OnError::Unknown);
        self
    }

    /// Sets the verdict for one code. It takes precedence over all other settings.
    #[must_use]
    pub fn code(mut self, code: Code, verdict: Verdict) -> Self {
        self.0.set(code, verdict);
        self
    }

    fn of_code(&self, code: Code, of_layer: OnError) -> Verdict {
        let class = match code {
            Code::Cancelled | Code::DeadlineExceeded => StatusClass::Interrupted,
            Code::Aborted | Code::ResourceExhausted | Code::Unavailable => StatusClass::TryAgain,
            Code::Unknown | Code::Internal | Code::DataLoss => StatusClass::Failure,
            Code::Ok
            | Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated => StatusClass::Completed,
        };
        self.0.decide(&code, class, of_layer)
    }
}

/// Returns `None` if the code is in the trailers.
fn code_of_headers(status: StatusCode, headers: &HeaderMap) -> Option<Code> {
    let of_http = (status != StatusCode::OK).then(|| Code::of_http(status));
    Code::of_metadata(headers).or(of_http)
}

impl StoragePolicy for ResultPolicy {
    fn on_error(&self, of_layer: OnError) -> OnError {
        self.0.on_error(of_layer)
    }

    fn user_verdict(&self, status: StatusCode, headers: &HeaderMap) -> Option<Verdict> {
        self.0.user_verdict(&code_of_headers(status, headers)?)
    }

    fn forbid_retry(&self, status: StatusCode, headers: &mut HeaderMap) {
        let code = code_of_headers(status, headers);
        if matches!(code, Some(Code::Unavailable | Code::ResourceExhausted))
            || headers.contains_key(GRPC_RETRY_PUSHBACK_MS)
        {
            drop(headers.try_insert(GRPC_RETRY_PUSHBACK_MS, HeaderValue::from(-1)));
        }
    }

    fn of_headers(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        of_layer: OnError,
    ) -> Option<Verdict> {
        code_of_headers(status, headers).map(|code| self.of_code(code, of_layer))
    }

    fn of_trailers(&self, trailers: Option<&HeaderMap>, of_layer: OnError) -> Verdict {
        let code = trailers.and_then(Code::of_metadata);
        match self.of_code(code.unwrap_or(Code::Unknown), of_layer) {
            // A response without a code is not complete, so it is not replayed.
            Verdict::Keep if code.is_none() => Verdict::Unknown,
            verdict => verdict,
        }
    }

    /// The codes are those of OpenTelemetry's conventions for the span of a server.
    fn server_error<'a>(&self, _status: &'a StatusCode, fields: &HeaderMap) -> Option<&'a str> {
        match Code::of_metadata(fields)? {
            Code::Unknown => Some("UNKNOWN"),
            Code::DeadlineExceeded => Some("DEADLINE_EXCEEDED"),
            Code::Unimplemented => Some("UNIMPLEMENTED"),
            Code::Internal => Some("INTERNAL"),
            Code::Unavailable => Some("UNAVAILABLE"),
            Code::DataLoss => Some("DATA_LOSS"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Verdict::{Keep, Release, Unknown};

    const OF_LAYER: OnError = OnError::Tombstone;

    /// Reads the verdict from the trailers and from the headers, which must agree.
    fn verdict_for(policy: &ResultPolicy, code: Code) -> Verdict {
        let mut metadata = HeaderMap::new();
        metadata.insert("grpc-status", u16::from(code.number()).into());
        let verdict = policy.of_trailers(Some(&metadata), OF_LAYER);
        assert_eq!(
            policy.of_headers(StatusCode::OK, &metadata, OF_LAYER),
            Some(verdict)
        );
        verdict
    }

    #[test]
    fn every_code_has_expected_verdict_in_each_mode() {
        let modes = [
            (ResultPolicy::default(), Keep, Keep, Unknown),
            (ResultPolicy::at_most_once(), Keep, Keep, Unknown),
            (ResultPolicy::at_least_once(), Unknown, Release, Release),
            (
                ResultPolicy::default().unknown_on_server_error(),
                Unknown,
                Unknown,
                Unknown,
            ),
        ];
        for (policy, interrupted, broken, busy) in modes {
            for code in Code::ALL {
                let expected = match code.number() {
                    1 | 4 => interrupted,
                    2 | 13 | 15 => broken,
                    8 | 10 | 14 => busy,
                    _ => Keep,
                };
                assert_eq!(
                    verdict_for(&policy, code),
                    expected,
                    "{code:?} by {policy:?}"
                );
            }
        }
        assert_eq!(
            ResultPolicy::default().on_error(OF_LAYER),
            OnError::Tombstone
        );
        assert_eq!(
            ResultPolicy::at_least_once().on_error(OF_LAYER),
            OnError::Release
        );
        let unknown = ResultPolicy::default().unknown_on_server_error();
        assert_eq!(unknown.on_error(OF_LAYER), OnError::Unknown);
    }

    #[test]
    fn last_verdict_for_a_code_wins() {
        let policy = ResultPolicy::at_least_once()
            .code(Code::Unavailable, Keep)
            .code(Code::Unavailable, Unknown)
            .code(Code::Ok, Verdict::Tombstone);
        assert_eq!(verdict_for(&policy, Code::Unavailable), Unknown);
        assert_eq!(verdict_for(&policy, Code::Ok), Verdict::Tombstone);
        assert_eq!(verdict_for(&policy, Code::Internal), Release);
    }

    #[test]
    fn outcome_is_unknown_if_headers_and_trailers_have_no_code() {
        let policy = ResultPolicy::at_most_once();
        let none = HeaderMap::new();
        assert_eq!(policy.of_headers(StatusCode::OK, &none, OF_LAYER), None);
        assert_eq!(policy.of_trailers(None, OF_LAYER), Unknown);
        assert_eq!(policy.of_trailers(Some(&none), OF_LAYER), Unknown);
    }

    #[test]
    fn non_grpc_response_uses_http_status() {
        let policy = ResultPolicy::at_most_once();
        let of_status = |status| policy.of_headers(status, &HeaderMap::new(), OF_LAYER);
        assert_eq!(of_status(StatusCode::NOT_FOUND), Some(Keep));
        let again = ResultPolicy::at_least_once();
        let unavailable =
            again.of_headers(StatusCode::SERVICE_UNAVAILABLE, &HeaderMap::new(), OF_LAYER);
        assert_eq!(unavailable, Some(Release));
    }
}
