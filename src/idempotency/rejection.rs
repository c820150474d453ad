//! Rejections and errors of a call with a key.

use std::ops::Deref;
use std::time::Duration;

use crate::error::{Executed, Kind, Rejection, StackError};
use crate::telemetry::{CallGuard, End};

use super::Unfit;
use super::explanation::Particulars;
use super::shared::{Cause, Shared};

/// A rejection that is not counted yet and does not carry the layer's name.
#[derive(Debug)]
pub(super) struct RejectReason {
    kind: Kind,
    executed: Executed,
    has_retry_hint: bool,
    cause: Option<Cause>,
    particulars: Particulars,
}

/// The retry hint for conditions that may end at any moment. The remaining lease is not a useful
/// hint, because an execution may end long before its lease expires.
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl RejectReason {
    pub(super) const fn new(kind: Kind, executed: Executed) -> Self {
        Self {
            kind,
            executed,
            has_retry_hint: false,
            cause: None,
            particulars: Particulars::None,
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
        self.has_retry_hint = true;
        self
    }

    pub(super) fn because(self, cause: Cause) -> Self {
        self.with_cause(Some(cause))
    }

    pub(super) fn with_particulars(mut self, particulars: Particulars) -> Self {
        self.particulars = particulars;
        self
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
            particulars: invalid
                .body_max
                .map_or(Particulars::None, Particulars::AboveBodyMax),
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
    pub(super) fn count<T, R: Deref<Target = Shared<T>>>(
        self,
        call_guard: &mut CallGuard<Shared<T>, R>,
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
    fn count<T, R: Deref<Target = Shared<T>>>(
        self,
        call_guard: &mut CallGuard<Shared<T>, R>,
    ) -> Rejection {
        let explain = |shared: &Shared<T>| shared.explain_rejection(self.kind, &self.particulars);
        let mut rejection = call_guard.reject_with(self.kind, self.executed, explain);
        if self.has_retry_hint {
            rejection = rejection.with_retry_after(RETRY_AFTER);
        }
        if let Some(cause) = self.cause {
            rejection = rejection.with_source(cause);
        }
        rejection
    }
}
