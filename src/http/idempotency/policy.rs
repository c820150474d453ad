//! Decides which responses are stored.

use http::{HeaderMap, HeaderValue, StatusCode};

use crate::idempotency::{Disposition, OnError, Tombstone};

/// The decision about a key after its request got a response.
///
/// To override the decision by status, a handler can put a `Verdict` into the extensions of its
/// response. If nothing was done, [`Executed::No`](crate::Executed) works too. The layer removes
/// both before it forwards the response.
///
/// ```
/// use http::{Response, StatusCode};
/// use mainstay::{Executed, http::Verdict};
///
/// // The card network got the request, but its response was lost.
/// let mut response = Response::new("try later");
/// *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
/// response.extensions_mut().insert(Verdict::Unknown);
///
/// // The caller was not logged in, so nothing was done.
/// let mut response = Response::new("please log in");
/// *response.status_mut() = StatusCode::UNAUTHORIZED;
/// response.extensions_mut().insert(Executed::No);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Stores the response. Duplicates get the same response.
    Keep,
    /// Releases the key, because nothing was done. A duplicate runs.
    Release,
    /// Records that the request ran, without its response. Duplicates are rejected with
    /// [`Kind::ResultUnavailable`](crate::Kind::ResultUnavailable).
    Tombstone,
    /// Records nothing, because it is unknown whether the request ran. See
    /// [`Disposition::Unknown`].
    Unknown,
}

impl Verdict {
    /// Returns the disposition of a verdict that does not need the response body. Returns `None` if
    /// the response itself is stored.
    pub(super) const fn without_reading(self) -> Option<Disposition> {
        match self {
            Self::Keep => None,
            Self::Release => Some(Disposition::Release),
            Self::Tombstone => Some(Disposition::Tombstone(Tombstone::ByHandler)),
            Self::Unknown => Some(Disposition::Unknown),
        }
    }
}

/// Decides by the status which responses are stored.
///
/// | Result | [`at_most_once`](Self::at_most_once) | [`at_least_once`](Self::at_least_once) |
/// |---|---|---|
/// | 408, 425, 429, 503 | unknown: a replay would ask for a retry that can never succeed | release |
/// | 409, other 5xx | store: a layer cannot see how much was done before the handler failed | release |
/// | all other statuses | store | store |
/// | a rejection by an inner layer | decided by its [`Executed`](crate::Executed) | decided by its `Executed` |
/// | a rejection with `Executed::No`, below a layer that declares [`frees_key`](crate::http::RespondLayer::frees_key) | release | release |
/// | another error | tombstone | release |
///
/// If no retry can get a result, an error response gets `x-should-retry: false`. The client then
/// keeps the handler's own status, instead of a 409 for its retry.
///
/// # No status proves that nothing was done
/// A timeout returns 408 for a handler that it has stopped midway. A proxy returns 503 for a
/// request that it has already forwarded. With `at_most_once`, a status therefore never releases a
/// key. A handler that did nothing calls [`release_key`](crate::idempotency::release_key), or puts
/// [`Executed::No`](crate::Executed) into the extensions of its response.
///
/// # Authentication
/// **Check tokens and roles outside of the idempotency layer.** A replay skips an inner check, so a
/// duplicate without a token would get the stored response. A 401, 403 or 407 is also stored like
/// any other response, and would be replayed to a caller that has logged in since.
/// `Executed::No` on such a response is no remedy: replays still skip the check, and the layer no
/// longer warns of the 401.
///
/// A check of data that the handler changes, such as `If-Match`, belongs inside. Otherwise it would
/// reject the duplicate of a success. Its 412 is stored, unless that response has `Executed::No`.
///
/// # Other responses
/// - A 4xx is stored. A corrected request has another fingerprint, so it is not a duplicate.
/// - `Cache-Control: no-store` does not prevent storing, because it applies to caches only.
/// - 1xx is never stored.
///
/// The default is derived from the layer's
/// [`IdempotencyConfig`](crate::idempotency::IdempotencyConfig).
#[derive(Clone, Debug, Default)]
pub struct ResultPolicy(Verdicts<StatusCode>);

impl ResultPolicy {
    /// Never runs a request again after it has started. If the layer takes over keys whose lease
    /// has expired, a status that asks for a retry therefore leaves a tombstone.
    pub const fn at_most_once() -> Self {
        Self(Verdicts::new(Some(OnError::Tombstone)))
    }

    /// Runs a failed request again. Use it for handlers that can safely run again after a failure,
    /// for example handlers with a single transaction.
    pub const fn at_least_once() -> Self {
        Self(Verdicts::new(Some(OnError::Release)))
    }

    /// Treats the outcome as unknown after a 408, 425, 429 or 5xx, and after an error that is not a
    /// rejection.
    #[must_use]
    pub const fn unknown_on_server_error(mut self) -> Self {
        self.0.failure = Some(OnError::Unknown);
        self
    }

    /// Uses `verdict` for each response with this status. Takes precedence over all other
    /// settings.
    #[must_use]
    pub fn status(mut self, status: StatusCode, verdict: Verdict) -> Self {
        self.0.set(status, verdict);
        self
    }

    fn of_status(&self, status: StatusCode, of_layer: OnError) -> Verdict {
        let class = match status.as_u16() {
            408 | 425 | 429 | 503 => StatusClass::TryAgain,
            500..=599 => StatusClass::Failure,
            409 => StatusClass::Conflict,
            _ => StatusClass::Completed,
        };
        self.0.decide(&status, class, of_layer)
    }
}

/// The meaning of an HTTP or gRPC status for the handler's work.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StatusClass {
    /// The request is complete, whether it was granted or not.
    Completed,
    /// The handler rejected the request because of a state that may change.
    Conflict,
    /// The handler failed, after any part of its work.
    Failure,
    /// Like `Failure`, but the status asks the client to send the request again.
    TryAgain,
    /// The handler stopped waiting for work that may still take effect.
    Interrupted,
}

/// Maps statuses of type `C` to verdicts. The HTTP and gRPC result policies both use it.
#[derive(Clone, Debug)]
pub(crate) struct Verdicts<C> {
    /// The effect of a failure. `None` means the setting of the layer.
    pub(crate) failure: Option<OnError>,
    overrides: Vec<(C, Verdict)>,
}

impl<C: PartialEq> Default for Verdicts<C> {
    fn default() -> Self {
        Self::new(None)
    }
}

impl<C: PartialEq> Verdicts<C> {
    pub(crate) const fn new(failure: Option<OnError>) -> Self {
        let overrides = Vec::new();
        Self { failure, overrides }
    }

    pub(crate) fn set(&mut self, status: C, verdict: Verdict) {
        self.overrides.retain(|(known, _)| *known != status);
        self.overrides.push((status, verdict));
    }

    pub(crate) fn on_error(&self, of_layer: OnError) -> OnError {
        self.failure.unwrap_or(of_layer)
    }

    /// Returns the verdict that the user has set for this status.
    pub(crate) fn user_verdict(&self, status: &C) -> Option<Verdict> {
        let found = self.overrides.iter().find(|(known, _)| known == status);
        found.map(|(_, verdict)| *verdict)
    }

    pub(crate) fn decide(&self, status: &C, class: StatusClass, of_layer: OnError) -> Verdict {
        if let Some(verdict) = self.user_verdict(status) {
            return verdict;
        }
        match (class, self.on_error(of_layer)) {
            (
                StatusClass::Conflict | StatusClass::Failure | StatusClass::TryAgain,
                OnError::Release,
            ) => Verdict::Release,
            // This layer would run the request again after an unknown outcome. The policy forbids
            // that, so it leaves a tombstone.
            (StatusClass::TryAgain, OnError::Tombstone) if of_layer == OnError::Release => {
                Verdict::Tombstone
            }
            (StatusClass::Completed | StatusClass::Conflict, _)
            | (StatusClass::Failure | StatusClass::Interrupted, OnError::Tombstone) => {
                Verdict::Keep
            }
            (StatusClass::Failure | StatusClass::TryAgain | StatusClass::Interrupted, _) => {
                Verdict::Unknown
            }
        }
    }
}

/// Decides by a protocol's status which responses are stored. `of_layer` is the layer's own policy
/// for errors.
pub(crate) trait StoragePolicy: Send + Sync + 'static {
    /// Returns the effect of an error that is not a rejection.
    fn on_error(&self, of_layer: OnError) -> OnError;

    /// Returns the verdict that the user has set for the status of this response.
    fn user_verdict(&self, status: StatusCode, headers: &HeaderMap) -> Option<Verdict>;

    /// Asks the client not to retry, if this response would cause a retry.
    fn forbid_retry(&self, status: StatusCode, headers: &mut HeaderMap);

    /// Decides by the status and the headers. Returns `None` if the trailers decide.
    fn of_headers(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        of_layer: OnError,
    ) -> Option<Verdict>;

    /// Decides by the trailers, if any.
    fn of_trailers(&self, trailers: Option<&HeaderMap>, of_layer: OnError) -> Verdict;

    /// Returns the `error.type` for a span, if the response shows a fault of the server. `fields`
    /// are its headers or its trailers.
    fn server_error<'a>(&self, status: &'a StatusCode, fields: &HeaderMap) -> Option<&'a str>;
}

impl StoragePolicy for ResultPolicy {
    fn on_error(&self, of_layer: OnError) -> OnError {
        self.0.on_error(of_layer)
    }

    fn user_verdict(&self, status: StatusCode, _headers: &HeaderMap) -> Option<Verdict> {
        self.0.user_verdict(&status)
    }

    fn forbid_retry(&self, status: StatusCode, headers: &mut HeaderMap) {
        if status.as_u16() >= 400 {
            drop(headers.try_insert("x-should-retry", HeaderValue::from_static("false")));
        }
    }

    fn of_headers(
        &self,
        status: StatusCode,
        _headers: &HeaderMap,
        of_layer: OnError,
    ) -> Option<Verdict> {
        Some(self.of_status(status, of_layer))
    }

    fn of_trailers(&self, _trailers: Option<&HeaderMap>, _of_layer: OnError) -> Verdict {
        Verdict::Keep
    }

    fn server_error<'a>(&self, status: &'a StatusCode, _fields: &HeaderMap) -> Option<&'a str> {
        status.is_server_error().then(|| status.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Verdict::{Keep, Release, Tombstone, Unknown};

    fn verdict_for(policy: &ResultPolicy, status: u16) -> Verdict {
        policy.of_status(StatusCode::from_u16(status).unwrap(), OnError::Tombstone)
    }

    #[test]
    fn every_status_has_the_documented_verdict_in_each_mode() {
        let modes = [
            (ResultPolicy::default(), OnError::Tombstone),
            (ResultPolicy::at_most_once(), OnError::Tombstone),
            (ResultPolicy::at_least_once(), OnError::Release),
            (
                ResultPolicy::default().unknown_on_server_error(),
                OnError::Unknown,
            ),
        ];
        for (policy, failure) in modes {
            let [conflict, broken, busy] = match failure {
                OnError::Tombstone => [Keep, Keep, Unknown],
                OnError::Release => [Release, Release, Release],
                OnError::Unknown => [Keep, Unknown, Unknown],
            };
            for status in 100..=999 {
                let expected = match status {
                    409 => conflict,
                    408 | 425 | 429 | 503 => busy,
                    500..=599 => broken,
                    _ => Keep,
                };
                assert_eq!(
                    verdict_for(&policy, status),
                    expected,
                    "{status} by {policy:?}"
                );
            }
            assert_eq!(policy.on_error(OnError::Tombstone), failure);
        }
    }

    #[test]
    fn last_override_of_a_status_applies() {
        let policy = ResultPolicy::at_least_once()
            .status(StatusCode::OK, Release)
            .status(StatusCode::SERVICE_UNAVAILABLE, Unknown)
            .status(StatusCode::OK, Tombstone);
        assert_eq!(verdict_for(&policy, 200), Tombstone);
        assert_eq!(verdict_for(&policy, 503), Unknown);
        assert_eq!(verdict_for(&policy, 201), Keep);
        assert_eq!(verdict_for(&policy, 500), Release);
    }
}
