//! Decides if an error proves that the handler was never called.
//!
//! A rejection with [`Executed::No`] is about the request that its layer received. For a layer
//! between the idempotency layer and the handler, that is the request with the key. But the handler
//! may also call another service through layers of its own, and forward their rejection. If the
//! error is a `BoxError`, or if the handler itself fails with an [`Error`](crate::Error), the error
//! does not show which of the two happened.
//!
//! `error::layer()` shows it, because it wraps every error of the handler. So outside that layer,
//! an unwrapped rejection comes from a layer.

use std::any::Any;
use std::sync::Arc;

use tower::BoxError;

use crate::error::{Executed, Kind, StackError, boxed_rejection};
use crate::idempotency::shared::Shared;
use crate::telemetry::{Metered as _, warning};
use crate::transport::tower_errors::is_shed;

/// Whether an error proves that the handler was not called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::idempotency) enum Proof {
    /// The result does not report that nothing ran.
    None,
    /// The handler was not called.
    NotCalled,
    /// The error reports that nothing ran. It is unknown if a layer or the handler created it.
    Ambiguous,
}

impl Proof {
    /// Returns the result, and what it proves. `trusts_rejections` is true if all rejections come
    /// from layers of this stack.
    ///
    /// An ambiguous rejection is changed to report that the request may have run, for the caller
    /// and all layers in between.
    pub(super) fn of<R, E>(result: Result<R, E>, trusts_rejections: bool) -> (Result<R, E>, Self)
    where
        E: StackError + 'static,
    {
        let Err(error) = result else {
            return (result, Self::None);
        };
        let rejection = error.rejection().or_else(|| boxed_rejection(&error));
        let is_not_executed = rejection.map_or_else(
            || is_overloaded(&error),
            |rejection| rejection.executed() == Executed::No,
        );
        // A boxed rejection is never trusted. A tower layer may have boxed it, but a handler's `?`
        // boxes the rejection of its own client in the same way.
        let is_trusted = trusts_rejections && boxed_rejection(&error).is_none();
        match (is_not_executed, is_trusted) {
            (false, _) => (Err(error), Self::None),
            (true, true) => (Err(error), Self::NotCalled),
            (true, false) => {
                let marked = rejection.map(|rejection| E::from(rejection.clone().may_have_run()));
                (Err(marked.unwrap_or(error)), Self::Ambiguous)
            }
        }
    }
}

impl Proof {
    /// Returns the result for the caller. If the outcome is unknown (`is_unknown`), an ambiguous
    /// rejection is replaced by `OutcomeUnknown`. An open circuit, for example, would otherwise
    /// suggest that nothing happened.
    pub(super) fn for_caller<R, E, T>(
        self,
        result: Result<R, E>,
        is_unknown: bool,
        shared: &Shared<T>,
    ) -> Result<R, E>
    where
        E: StackError,
    {
        if self != Self::Ambiguous || !is_unknown {
            return result;
        }
        let calls = shared.calls();
        shared.kept_key_warning.call_once(|| {
            warning(
                calls.labels(),
                "a rejected request keeps its idempotency key, so its retry does not run",
                format_args!(
                    "put the limit outside of the idempotency layer; or, if nothing before it has \
                     an effect and the handler forwards no rejections, declare `trust_rejections`. \
                     A limit below tower's `buffer`, `timeout` or `load_shed` must move outside"
                ),
            );
        });
        result.map_err(|error| match error.rejection() {
            Some(rejection) => {
                let explain = || {
                    format!("an inner layer rejected the request, which keeps its key: {rejection}")
                };
                calls.log_rejection(Kind::OutcomeUnknown, &explain);
                let unknown = calls.rejection(Kind::OutcomeUnknown, Executed::Unknown);
                unknown.with_source(Arc::new(rejection.clone())).into()
            }
            None => error,
        })
    }
}

/// Returns true if tower's `load_shed` rejected the request. Inside an [`Error`](crate::Error),
/// `Overloaded` would come from the handler and be about another request.
fn is_overloaded<E: 'static>(error: &E) -> bool {
    let error = (error as &dyn Any).downcast_ref::<BoxError>();
    error.is_some_and(|error| is_shed(&**error))
}

#[cfg(test)]
mod tests {
    use tower::load_shed::error::Overloaded;

    use super::*;

    #[test]
    fn load_shed_error_is_detected_only_when_not_wrapped() {
        let overloaded = || BoxError::from(Overloaded::new());
        assert!(is_overloaded(&overloaded()));
        assert!(!is_overloaded(&BoxError::from("service overloaded")));
        assert!(!is_overloaded(&crate::Error::Inner(overloaded())));
        assert!(!is_overloaded(&7));
    }
}
