//! Frees the key of a request that a layer has rejected before its handler.
//!
//! The layers of a route or of a nested router return their rejection as a response. A handler can
//! return an equal response, which it got for a call of its own after its effect. So a `Respond`
//! service marks a response only if it was called with the keyed request itself.

use std::sync::{Arc, Weak};

use http::{Extensions, Method, Request, Response, StatusCode, Uri};

use crate::error::{Executed, Rejection};
use crate::guess::type_names::rejects_only_in_layers;
use crate::http::respond::RequestView;
use crate::idempotency::Execution;

use matched::Route;

/// The request that runs under a key, as the idempotency layer has passed it on. It is in the
/// extensions of that request.
#[derive(Debug)]
pub(super) struct KeyedRequest {
    execution: Execution,
    method: Method,
    uri: Uri,
    route: Route,
}

impl KeyedRequest {
    pub(super) fn attach<B>(request: &mut Request<B>, execution: &Execution) {
        let is_enclosing_request = Self::of(&RequestView::of(request)).is_some();
        let keyed = Arc::new(Self {
            execution: execution.clone(),
            method: request.method().clone(),
            uri: request.uri().clone(),
            route: Route::of(request.extensions()),
        });
        let alive: Weak<Self> = Arc::downgrade(&keyed);
        execution.way().begin(alive, is_enclosing_request);
        request.extensions_mut().insert(keyed);
    }

    /// Returns `None` for a request without a key, and for one that was sent to another address.
    fn of<'a>(request: &RequestView<'a>) -> Option<&'a Self> {
        let keyed = request.extensions.get::<Arc<Self>>()?;
        // A nested router removes a prefix.
        let rest = request.uri.path().trim_end_matches('/');
        let is_same = keyed.method == request.method
            && keyed.uri.authority() == request.uri.authority()
            && keyed.uri.path().trim_end_matches('/').ends_with(rest)
            && !keyed.route.was_left(request.extensions);
        is_same.then_some(keyed)
    }
}

/// The way of a keyed request through one `Respond` service.
///
/// A passage stays open unless it ends with a rejection. So if a middleware sends the request
/// twice, the rejection of one attempt does not hide that the other has run.
#[derive(Clone, Debug)]
pub(crate) struct Passage {
    execution: Execution,
    /// False for gRPC, whose `Respond` takes requests of any type and cannot read them.
    has_seen_request: bool,
}

impl Passage {
    /// Begins the passage to the inner service `S`, which fails with `E`. Returns `None` if a
    /// rejection from there would prove nothing about a key.
    pub(crate) fn begin<S, E>(request: Option<&RequestView<'_>>) -> Option<Self> {
        let execution = match request {
            Some(request) => KeyedRequest::of(request)?.execution.clone(),
            None => Execution::current().filter(|it| it.way().is_request_alive())?,
        };
        rejects_only_in_layers::<S, E>().then(|| {
            execution.way().open_passage();
            Self {
                execution,
                has_seen_request: request.is_some(),
            }
        })
    }

    /// Ends the passage, after the inner future was dropped. `rejection` is the inner service's
    /// error, from which `response` was made.
    pub(crate) fn end<B>(&self, response: &mut Response<B>, rejection: Option<&Rejection>) {
        // A layer drops the request that it rejects. The keyed request outlives any other.
        let was_keyed = self.has_seen_request || !self.execution.way().is_request_alive();
        if was_keyed && rejection.is_some_and(|it| it.executed() == Executed::No) {
            NotRun::mark(response, &self.execution);
        }
        let mark = response.extensions().get::<NotRun>();
        if mark.is_some_and(|mark| mark.execution.is(&self.execution)) {
            self.execution.way().close_passage();
        }
    }
}

/// Marks the response to a keyed request that has not reached its handler.
#[derive(Clone, Debug)]
pub(super) struct NotRun {
    execution: Execution,
    status: StatusCode,
}

impl NotRun {
    fn mark<B>(response: &mut Response<B>, execution: &Execution) {
        let mark = Self {
            execution: execution.clone(),
            status: response.status(),
        };
        response.extensions_mut().insert(mark);
    }

    /// Returns true if the response proves that the current execution has not run. The mark is
    /// removed, or passed on to an outer idempotency layer that has the same request.
    pub(super) fn take<B>(response: &mut Response<B>) -> bool {
        let Some(Self { execution, status }) = response.extensions_mut().remove() else {
            return false;
        };
        // A middleware that turns the rejection into a success has handled the request itself.
        let is_still_rejection = response.status() == status || response.status().as_u16() >= 400;
        let is_proof = is_still_rejection
            && !execution.way().has_open_passages()
            && Execution::current().is_some_and(|current| current.is(&execution));
        let is_proof_for_outer = is_proof && execution.way().is_enclosing_request();
        if let Some(outer) = execution.enclosing().filter(|_| is_proof_for_outer) {
            Self::mark(response, outer);
        }
        is_proof
    }
}

#[cfg(feature = "axum")]
mod matched {
    use axum::extract::MatchedPath;

    use super::Extensions;

    /// The route that axum has chosen. It has none yet for a fallback or a nested service.
    #[derive(Debug)]
    pub(super) struct Route(Option<MatchedPath>);

    impl Route {
        pub(super) fn of(extensions: &Extensions) -> Self {
            Self(extensions.get().cloned())
        }

        /// Returns true if the handler of this route has passed the request to another router. The
        /// routes of two routers may have equal texts, so this compares their addresses.
        pub(super) fn was_left(&self, extensions: &Extensions) -> bool {
            let address = |route: &MatchedPath| route.as_str().as_ptr();
            let now = extensions.get().map(address);
            self.0.as_ref().is_some_and(|own| now != Some(address(own)))
        }
    }
}

#[cfg(not(feature = "axum"))]
mod matched {
    use super::Extensions;

    #[derive(Debug)]
    pub(super) struct Route;

    #[expect(clippy::unused_self, reason = "the shape of axum's route")]
    impl Route {
        pub(super) const fn of(_: &Extensions) -> Self {
            Self
        }

        pub(super) const fn was_left(&self, _: &Extensions) -> bool {
            false
        }
    }
}
