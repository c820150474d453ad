//! Classifies HTTP responses by status.

use crate::classify::{Classify, Failure, Outcome, Pushback};
use crate::error::{Executed, StackError};
use crate::transport;

use super::retry_after;

/// Classifies an HTTP call by the response's status and `Retry-After`, or by the client's error.
///
/// | Status | Outcome | Retried | Counted as a failure by a breaker |
/// |---|---|---|---|
/// | 1xx, 2xx, 3xx | success | | |
/// | 408 | transient failure | if a retry is safe | yes |
/// | 409 with `Retry-After` | transient failure: another request is in the way | if a retry is safe | no |
/// | 421 | transient failure: the wrong server got the request and did not run it (RFC 9110, 15.5.20) | any method | no |
/// | 425 | transient failure: the request came too early (RFC 8470) | if a retry is safe | no |
/// | 429 | overload: the quota of one caller | if a retry is safe | no |
/// | other 4xx | success: the service is up and rejected the request | | |
/// | 501, 505 | success: the service does not support the method or the version | | |
/// | 503 | overload | if a retry is safe | yes |
/// | other 5xx, and 600 and above | transient failure | if a retry is safe | yes |
///
/// A breaker counts every other response as a success. If it ignored these responses, it would
/// never close in front of a service that returns 404.
///
/// A failure carries its `Retry-After`. A wait of zero or a date in the past is ignored, so the
/// caller's own back-off applies. See [`retry_after()`].
///
/// [`transport::outcome`] classifies errors. A request that was never sent is retried whatever its
/// method. A mistake of the caller is neither retried nor counted. Enable the feature that is named
/// after your client, such as `hyper-util`.
///
/// A closure changes the table. This one counts a 429 against the service:
///
/// ```
/// use http::{Response, StatusCode};
/// use mainstay::http::ByStatus;
/// use mainstay::{Classify, Outcome};
/// use tower::BoxError;
///
/// let by = |result: Result<&Response<()>, &BoxError>| match (ByStatus.classify(result), result) {
///     (Outcome::Failure(failure), Ok(response))
///         if response.status() == StatusCode::TOO_MANY_REQUESTS =>
///     {
///         Outcome::Failure(failure.with_counted(true))
///     }
///     (outcome, _) => outcome,
/// };
/// # let _ = |e: &BoxError| by.classify(Err(e));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct ByStatus;

/// The `'static` bound allows comparing the error's type with the error types of known clients.
impl<B, E: StackError + 'static> Classify<http::Response<B>, E> for ByStatus {
    fn classify(&self, result: Result<&http::Response<B>, &E>) -> Outcome {
        match result {
            Ok(response) => of_response(response),
            Err(error) => transport::stack::of_error(error),
        }
    }

    fn note<T: Clone + Send + Sync + 'static>(&self, response: &mut http::Response<B>, note: T) {
        response.extensions_mut().insert(note);
    }
}

fn of_response<B>(response: &http::Response<B>) -> Outcome {
    let failure = match response.status().as_u16() {
        409 if retry_after(response.headers()).is_some() => {
            Failure::transient().with_counted(false)
        }
        421 => Failure::transient()
            .with_executed(Executed::No)
            .with_counted(false),
        425 => Failure::transient().with_counted(false),
        429 => Failure::overload().with_counted(false),
        503 => Failure::overload(),
        501 | 505 => return Outcome::Success,
        408 | 500.. => Failure::transient(),
        _ => return Outcome::Success,
    };
    Outcome::Failure(match retry_after(response.headers()) {
        Some(wait) if !wait.is_zero() => failure.with_pushback(Pushback::After(wait)),
        _ => failure,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Error, Kind, Rejection};
    use http::header::RETRY_AFTER;
    use std::time::Duration;

    fn of(status: u16, retry_after: Option<&str>) -> Outcome {
        let mut response = http::Response::builder().status(status);
        if let Some(value) = retry_after {
            response = response.header(RETRY_AFTER, value);
        }
        ByStatus.classify(Ok::<_, &Error<()>>(&response.body(()).unwrap()))
    }

    #[test]
    fn every_status_has_the_documented_outcome() {
        let uncounted = Failure::transient().with_counted(false);
        for status in 100..=999_u16 {
            let expected = match status {
                421 => Outcome::Failure(uncounted.with_executed(Executed::No)),
                425 => Outcome::Failure(uncounted),
                429 => Outcome::Failure(Failure::overload().with_counted(false)),
                503 => Outcome::Failure(Failure::overload()),
                408 | 500 | 502 | 504 | 506.. => Outcome::Failure(Failure::transient()),
                _ => Outcome::Success,
            };
            assert_eq!(of(status, None), expected, "{status}");
        }
    }

    #[test]
    fn conflict_is_retried_only_with_retry_after() {
        let failure = Failure::transient().with_counted(false);
        let after = Pushback::After(Duration::from_secs(2));
        assert_eq!(
            of(409, Some("2")),
            Outcome::Failure(failure.with_pushback(after))
        );
        assert_eq!(of(409, Some("0")), Outcome::Failure(failure));
        assert_eq!(of(409, None), Outcome::Success);
        assert_eq!(of(409, Some("soon")), Outcome::Success);
    }

    #[test]
    fn only_transient_failures_carry_the_pushback() {
        let asked = |status| {
            of(status, Some("7"))
                .failure()
                .map_or(Pushback::None, Failure::requested_pushback)
        };
        for status in [408, 409, 421, 425, 429, 500, 502, 503, 504] {
            assert_eq!(asked(status), Pushback::After(Duration::from_secs(7)));
        }
        for status in [200, 301, 400, 404, 413, 501, 505] {
            assert_eq!(asked(status), Pushback::None, "{status}");
        }
    }

    #[test]
    fn retry_after_of_zero_is_ignored() {
        assert_eq!(
            of(503, Some("0")),
            Outcome::Failure(Failure::overload()),
            "a wait of zero would bring all clients back at once"
        );
    }

    #[test]
    fn errors_are_classified_as_by_the_default() {
        let of = |error: Error<()>| ByStatus.classify(Err::<&http::Response<()>, _>(&error));
        assert_eq!(of(Error::Inner(())), Outcome::Failure(Failure::transient()));
        let open = Rejection::new(Kind::CircuitOpen, Executed::No, "x".into());
        assert_eq!(of(open.into()), Outcome::Ignored);
    }
}
