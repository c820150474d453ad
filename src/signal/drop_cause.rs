//! The reason why an outer layer drops a call. A destructor has no argument that could carry it.

use std::cell::Cell;
use std::time::Duration;

use crate::error::{Kind, Rejection};
use crate::thread_local::{CurrentValue, Entered};

thread_local! {
    static DROP_CAUSE: Cell<Option<DropCause>> = const { Cell::new(None) };
}

/// The reason for a drop. Each duration is the time for which the call has run.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DropCause {
    /// Another attempt of the call was faster, or a rejection has replaced an unsent attempt. The
    /// caller has not given up.
    Superseded,
    /// The limit of a timeout layer.
    Timeout(Duration),
    /// The caller's deadline, which a timeout layer enforces too.
    Deadline(Duration),
    /// The `max` of a deadline client. Only a balancer reads it: a breaker would count the long
    /// polls that `max` ends as failures.
    Max(Duration),
}

impl DropCause {
    /// Returns the cause for a call that a timeout layer ends with `rejection`.
    pub(crate) fn of_expiry(rejection: &Rejection) -> Option<Self> {
        let (_, elapsed) = rejection.limit_and_elapsed()?;
        Some(match rejection.kind() {
            Kind::DeadlineExceeded => Self::Deadline(elapsed),
            _ => Self::Timeout(elapsed),
        })
    }

    /// Marks the futures that are dropped before the guard.
    pub(crate) fn enter(self) -> Entered<Self> {
        Entered::new(self)
    }

    /// Returns the cause of the running drop, if a layer has set one.
    pub(crate) fn current() -> Option<Self> {
        DROP_CAUSE.get()
    }
}

impl CurrentValue for DropCause {
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        DROP_CAUSE.with(then)
    }
}

/// Returns the time for which a call has run, while a timeout layer drops the call's future.
///
/// The destructor of an inner layer's future can use it to distinguish a timeout from a caller that
/// stopped waiting.
pub fn expired_after() -> Option<Duration> {
    match DropCause::current()? {
        DropCause::Timeout(elapsed) | DropCause::Deadline(elapsed) => Some(elapsed),
        DropCause::Superseded | DropCause::Max(_) => None,
    }
}
