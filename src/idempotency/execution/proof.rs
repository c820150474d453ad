//! Decides if an error proves that the handler was never called.
//!
//! A rejection with [`Executed::No`] is about the request that its layer received. A layer between
//! this one and the handler received the request under the key. But the handler may also call
//! another service through layers of its own, and forward their rejection. If the error is a
//! `BoxError`, or if the handler itself fails with an [`Error`](crate::Error), the error does not
//! show which of the two happened.
//!
//! `error::layer()` shows it, because it wraps every error of the handler. So above it, an
//! unwrapped rejection comes from a layer.

use std::any::Any;
use std::sync::{Arc, Weak};

use tower::BoxError;
use tower::load_shed::error::Overloaded;

use crate::error::{Executed, Kind, StackError};
use crate::sync::Lock;
use crate::telemetry::Calls;

/// The proof that an error gives about its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::idempotency) enum Proof {
    /// No proof.
    None,
    /// The handler was not called.
    NotCalled,
    /// The error reports that nothing ran. It is unknown if a layer or the handler created it.
    Ambiguous,
}

impl Proof {
    /// Reads a result. `trusts_rejections` is true if all its rejections come from layers of this
    /// stack.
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
        let rejection = error.rejection();
        let is_not_executed = rejection.map_or_else(
            || is_overloaded(&error),
            |rejection| rejection.executed() == Executed::No,
        );
        match (is_not_executed, trusts_rejections) {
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
    pub(super) fn for_caller<R, E>(
        self,
        result: Result<R, E>,
        is_unknown: bool,
        calls: &Calls,
    ) -> Result<R, E>
    where
        E: StackError,
    {
        if self != Self::Ambiguous || !is_unknown {
            return result;
        }
        result.map_err(|error| match error.rejection() {
            Some(rejection) => {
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
    error.is_some_and(|error| error.is::<Overloaded>())
}

/// The way of a request to its handler. It is the proof for layers that return their rejection as a
/// response, so only HTTP and gRPC use it.
#[derive(Debug, Default)]
pub(crate) struct RequestWay(Lock<Way>);

#[derive(Debug, Default)]
struct Way {
    /// A value that the request owns.
    request: Option<Weak<dyn Any + Send + Sync>>,
    /// The enclosing execution has the same request.
    is_enclosing_request: bool,
    /// A router had matched the request before it got its key.
    is_in_route: bool,
    /// The number of inner services that got the request, and have not rejected it.
    open_passages: u32,
}

impl RequestWay {
    pub(crate) fn begin(&self, request: Weak<dyn Any + Send + Sync>, is_enclosing_request: bool) {
        let mut way = self.0.lock();
        way.request = Some(request);
        way.is_enclosing_request = is_enclosing_request;
    }

    pub(crate) fn begin_in_route(&self) {
        self.0.lock().is_in_route = true;
    }

    pub(crate) fn is_in_route(&self) -> bool {
        self.0.lock().is_in_route
    }

    pub(crate) fn is_request_alive(&self) -> bool {
        let way = self.0.lock();
        (way.request.as_ref()).is_some_and(|request| request.strong_count() > 0)
    }

    pub(crate) fn is_enclosing_request(&self) -> bool {
        self.0.lock().is_enclosing_request
    }

    pub(crate) fn open_passage(&self) {
        let mut way = self.0.lock();
        way.open_passages = way.open_passages.saturating_add(1);
    }

    pub(crate) fn close_passage(&self) {
        let mut way = self.0.lock();
        way.open_passages = way.open_passages.saturating_sub(1);
    }

    pub(crate) fn has_open_passages(&self) -> bool {
        self.0.lock().open_passages > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overloaded_counts_only_as_the_error_itself() {
        let overloaded = || BoxError::from(Overloaded::new());
        assert!(is_overloaded(&overloaded()));
        assert!(!is_overloaded(&BoxError::from("service overloaded")));
        assert!(!is_overloaded(&crate::Error::Inner(overloaded())));
        assert!(!is_overloaded(&7));
    }
}
