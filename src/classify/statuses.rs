//! The meanings of HTTP statuses and gRPC codes that more than one module needs.

use std::num::NonZeroU16;

use crate::error::Executed;

use super::{Classify, Failure};

/// The statuses that can hide the first attempt's result. A server or a gateway checks credentials,
/// roles and the route before the key. No HTTP status has the number of a gRPC code.
const HIDING_STATUSES: [u16; 8] = [
    401,
    403,
    404,
    CONFLICT,
    UNAUTHENTICATED,
    PERMISSION_DENIED,
    NOT_FOUND,
    UNIMPLEMENTED,
];

const UNAVAILABLE: u16 = 14;
const UNAUTHENTICATED: u16 = 16;
const PERMISSION_DENIED: u16 = 7;
const NOT_FOUND: u16 = 5;
/// The code of a gRPC call that a gateway has no route for.
const UNIMPLEMENTED: u16 = 12;

/// The status of a duplicate request while the first one is still running. The IETF draft for
/// `Idempotency-Key` sends it without `Retry-After`.
const CONFLICT: u16 = 409;
/// The gRPC code of a duplicate request while the first one is still running.
const ABORTED: u16 = 10;

/// Returns the failure that an HTTP status means without any header.
pub(crate) fn failure_of_status(status: u16) -> Option<Failure> {
    let uncounted = Failure::transient().with_counted(false);
    Some(match status {
        429 => Failure::overload().with_counted(false),
        421 => uncounted.with_executed(Executed::No),
        425 => uncounted,
        503 | 529 => Failure::overload(),
        // tower-http's `TimeoutLayer` ends a slow handler with 408.
        408 | 504 => Failure::transient().with_timeout(),
        500 | 502 | 506.. => Failure::transient(),
        _ => return None,
    })
}

/// Returns a failure with the status of `response`, if that status can hide an earlier result.
pub(crate) fn hiding_response<T, E>(
    classify: &impl Classify<T, E>,
    response: &T,
) -> Option<Failure> {
    // This reads the last status, also after a redirect. In a layer from `new`, a user's classifier
    // shows only `response_status`.
    let failure = classify.failure_if_listed(response, &HIDING_STATUSES);
    let failure = failure.filter(|it| hiding_status(it.code().map(Into::into)).is_some());
    let failure = failure.or_else(|| hiding_status(classify.response_status(response)))?;
    // A replay is the real result of the first attempt.
    (!failure.is_from_earlier_call()).then_some(failure)
}

/// Returns a failure with `status`, if that status can hide an earlier result.
pub(crate) fn hiding_status(status: Option<u16>) -> Option<Failure> {
    failure_of_listed(status, &HIDING_STATUSES)
}

/// Returns the failure with which `status` is retried, if it is in `statuses`.
pub(crate) fn failure_of_listed(status: Option<u16>, statuses: &[u16]) -> Option<Failure> {
    let status = status.filter(|it| statuses.contains(it))?;
    Some(Failure::transient().with_counted(false).with_code(status))
}

pub(crate) fn is_conflict(failure: Failure) -> bool {
    failure.code().map(NonZeroU16::get) == Some(CONFLICT)
}

/// Returns true for an overload, and for gRPC's counterpart of a 503, which its classifier does not
/// mark as one.
pub(crate) fn is_out_of_capacity(failure: Failure) -> bool {
    failure.is_overload() || failure.code().map(NonZeroU16::get) == Some(UNAVAILABLE)
}

/// Returns true for the status with which a server rejects a duplicate of a running request.
pub(crate) const fn means_duplicate(status: u16) -> bool {
    matches!(status, CONFLICT | ABORTED)
}
