//! Decides which results a fallback may replace.
//!
//! 1. A result that the classifier accepts is never replaced.
//! 2. An error of the caller is never replaced.
//! 3. The result of an unsafe request is replaced only if no attempt can have run.

use crate::classify::Outcome;
use crate::error::{Executed, Kind, Rejection};
use crate::replay::ByClone;

/// Decides whether a fallback may respond to a request that may have run.
///
/// A closure `Fn(&Request) -> bool` is such a rule, and so are `true` and `false`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not decide whether a fallback may respond to `{Req}`",
    note = "a stack asks the replay rule of its retry layer; implement `mainstay::fallback::Safe` for it"
)]
pub trait Safe<Req> {
    /// Returns true if `request` has no effect that its caller must know about.
    fn is_safe(&self, request: &Req) -> bool;

    /// Returns the failures after which a safe request that may have run gets the fallback.
    #[doc(hidden)]
    fn coverage(&self) -> Coverage {
        Coverage::All
    }
}

/// The failures that a fallback may hide.
#[derive(Clone, Copy, Debug)]
pub enum Coverage {
    All,
    /// All but those that the classifier calls permanent.
    Transient,
    /// The same, without the calls that a time limit has ended.
    TransientErrors,
}

impl Coverage {
    pub(super) fn includes(self, outcome: Outcome, rejection: Option<&Rejection>) -> bool {
        let is_permanent = outcome.failure().is_some_and(|it| !it.is_transient());
        let kind = rejection.map(Rejection::kind);
        let has_timed_out = matches!(kind, Some(Kind::Timeout | Kind::DeadlineExceeded));
        match self {
            Self::All => true,
            Self::Transient => !is_permanent,
            Self::TransientErrors => !is_permanent && !has_timed_out,
        }
    }
}

impl<Req, F: Fn(&Req) -> bool> Safe<Req> for F {
    fn is_safe(&self, request: &Req) -> bool {
        self(request)
    }
}

impl<Req> Safe<Req> for bool {
    fn is_safe(&self, _: &Req) -> bool {
        *self
    }
}

impl<Req> Safe<Req> for ByClone {
    fn is_safe(&self, _: &Req) -> bool {
        true
    }
}

/// Returns `Some` if the result shows that the service is down. The value is whether the last
/// attempt may have run.
pub(super) fn outage(outcome: Outcome, rejection: Option<&Rejection>) -> Option<Executed> {
    match (outcome, rejection) {
        (Outcome::Failure(failure), _) if failure.is_transient() || failure.is_counted() => {
            Some(rejection.map_or(failure.was_executed(), Rejection::executed))
        }
        // A rejection with any other status is the request's fault, not an outage.
        (Outcome::Ignored, Some(it)) if matches!(it.kind().entry().status, 429 | 500..) => {
            Some(it.executed())
        }
        _ => None,
    }
}
