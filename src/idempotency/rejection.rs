//! Rejections and errors of a call with a key.

use std::ops::Deref;
use std::time::Duration;

use crate::error::{Executed, Kind, Rejection, StackError};
use crate::telemetry::{CallGuard, End, Metered};

use super::Unfit;
use super::shared::Cause;

/// A rejection that is not counted yet and does not carry the layer's name.
#[derive(Debug)]
pub(super) struct RejectReason {
    kind: Kind,
    executed: Executed,
    retry_after: Option<Duration>,
    cause: Option<Cause>,
}

/// The retry hint for conditions that may end at any moment. The remaining lease is not a useful
/// hint, because an execution may end long before its lease expires.
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl RejectReason {
    pub(super) const fn new(kind: Kind, executed: Executed) -> Self {
        Self {
            kind,
            executed,
            retry_after: None,
            cause: None,
        }
    }

    /// Another request with the key is running. This call ran nothing, and is safe to retry because
    /// of its key.
    pub(super) const fn in_flight() -> Self {
        Self::temporary(Kind::InFlight)
    }

    /// Creates a rejection for a temporary condition, with a hint to retry after one second.
    /// Nothing ran.
    pub(super) const fn temporary(kind: Kind) -> Self {
        Self::new(kind, Executed::No).retry_soon()
    }

    /// The caller's deadline has passed. Nothing ran.
    pub(super) const fn deadline_exceeded() -> Self {
        Self::new(Kind::DeadlineExceeded, Executed::No)
    }

    /// Adds a hint to retry after one second.
    pub(super) const fn retry_soon(mut self) -> Self {
        self.retry_after = Some(RETRY_AFTER);
        self
    }

    pub(super) fn because(self, cause: Cause) -> Self {
        self.with_cause(Some(cause))
    }

    /// Adds the cause, if it is known.
    pub(super) fn with_cause(mut self, cause: Option<Cause>) -> Self {
        self.cause = cause;
        self
    }
}

impl From<Unfit> for RejectReason {
    fn from(invalid: Unfit) -> Self {
        Self {
            cause: invalid.because,
            ..Self::new(invalid.kind, Executed::No)
        }
    }
}

/// The error of a call.
#[derive(Debug)]
pub(super) enum CallError<E> {
    Rejected(RejectReason),
    Inner(E),
}

impl<E> From<RejectReason> for CallError<E> {
    fn from(rejection: RejectReason) -> Self {
        Self::Rejected(rejection)
    }
}

impl<E: StackError> CallError<E> {
    /// Counts the error and converts it to the error type of the service.
    pub(super) fn count<T: Metered, R: Deref<Target = T>>(
        self,
        call_guard: &mut CallGuard<T, R>,
    ) -> E {
        match self {
            Self::Inner(error) => {
                call_guard.end(End::Error);
                error
            }
            Self::Rejected(rejection) => rejection.count(call_guard).into(),
        }
    }
}

impl RejectReason {
    fn count<T: Metered, R: Deref<Target = T>>(
        self,
        call_guard: &mut CallGuard<T, R>,
    ) -> Rejection {
        let mut rejection = call_guard.reject(self.kind, self.executed);
        if let Some(wait) = self.retry_after {
            rejection = rejection.with_retry_after(wait);
        }
        if let Some(cause) = self.cause {
            rejection = rejection.with_source(cause);
        }
        rejection
    }
}
