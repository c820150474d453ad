//! Frees the key of a request that a layer has rejected before its handler.
//!
//! The layers of a route or of a nested router return their rejection as a response. A handler can
//! return an equal response, which it got for a call of its own after its effect. So a `Respond`
//! service marks a response only if it was called with the keyed request itself.

use std::sync::{Arc, Weak};

use http::header::CONTENT_LENGTH;
use http::{Extensions, Method, Request, Response, StatusCode, Uri};

use crate::error::{ErrorLayer, Executed, Rejection};
use crate::guess::type_names::{contains_axum_route, contains_client, rejects_only_in_layers};
use crate::http::respond::RequestView;
use crate::idempotency::Execution;
use crate::sync::Toggle;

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
        if keyed.route.is_matched() {
            execution.way().begin_in_route();
        }
        request.extensions_mut().insert(keyed);
    }

    /// Returns `None` for a request without a key, and for one that was sent to another address.
    fn of<'a>(request: &RequestView<'a>) -> Option<&'a Self> {
        let keyed = request.extensions.get::<Arc<Self>>()?;
        let whole = keyed.uri.path().trim_end_matches('/');
        let rest = request.uri.path().trim_end_matches('/');
        // A nested router removes a prefix.
        let is_nested = whole.ends_with(rest) && keyed.route.may_be_nested(request.extensions);
        let is_same = keyed.method == request.method
            && keyed.uri.authority() == request.uri.authority()
            && keyed.uri.query() == request.uri.query()
            && (whole == rest || is_nested)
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
    signs: Arc<Signs>,
}

#[derive(Debug)]
struct Signs {
    /// The `Respond` of gRPC takes requests of any type, and cannot read them. There, the request
    /// is known to be the keyed one when the inner service drops that.
    is_keyed_request: Toggle,
    /// An attempt has passed the layers.
    has_called_handler: Toggle,
}

impl Passage {
    /// Begins the passage to the inner service `S`, which fails with `E`. Returns `None` if a
    /// rejection from there would prove nothing about a key.
    pub(crate) fn begin<S, E>(request: Option<&RequestView<'_>>) -> Option<Self> {
        let execution = match request {
            Some(request) => KeyedRequest::of(request)?.execution.clone(),
            None => Execution::current().filter(|it| it.way().is_request_alive())?,
        };
        let is_sent_away = match request {
            // Any other service may be one that a handler calls with its own request.
            Some(_) => !contains_axum_route::<S>(),
            // Without the request, only the type shows that it goes to another address.
            None => contains_client::<S>(),
        };
        (rejects_only_in_layers::<S, E>() && !is_sent_away).then(|| {
            execution.way().open_passage();
            let signs = Arc::new(Signs {
                is_keyed_request: Toggle::new(request.is_some()),
                has_called_handler: Toggle::new(false),
            });
            Self { execution, signs }
        })
    }

    /// Runs `work`, which calls the inner service, or polls or drops its future.
    pub(crate) fn watch<T>(&self, work: impl FnOnce() -> T) -> T {
        let way = self.execution.way();
        let was_alive = way.is_request_alive();
        let (output, has_called_handler) = ErrorLayer::watch(work);
        if has_called_handler {
            self.signs.has_called_handler.turn(true);
        }
        if was_alive && !way.is_request_alive() {
            self.signs.is_keyed_request.turn(true);
        }
        output
    }

    /// Ends the passage, after the inner future was dropped. `rejection` is the inner service's
    /// error, from which `response` was made.
    pub(crate) fn end<B>(&self, response: &mut Response<B>, rejection: Option<&Rejection>) {
        if rejection.is_some_and(|it| it.executed() == Executed::No)
            && self.signs.is_keyed_request.is_on()
            && !self.signs.has_called_handler.is_on()
        {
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
        // axum adds this header where a response leaves a `MethodRouter`. Inside a route, only a
        // handler that has passed its request on calls another one.
        let is_from_other_route =
            execution.way().is_in_route() && response.headers().contains_key(CONTENT_LENGTH);
        let is_proof = is_still_rejection
            && !is_from_other_route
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
    use axum::extract::{MatchedPath, NestedPath, OriginalUri};

    use super::Extensions;

    /// The place of a request in axum's routers.
    #[derive(Debug)]
    pub(super) struct Route {
        /// `None` for a fallback or a nested service, and outside of a router.
        matched: Option<MatchedPath>,
        prefix_length: usize,
    }

    fn prefix_length(extensions: &Extensions) -> usize {
        let prefix = extensions.get::<NestedPath>();
        prefix.map_or(0, |prefix| prefix.as_str().len())
    }

    fn depth(path: &str) -> usize {
        path.strip_suffix('/').unwrap_or(path).matches('/').count()
    }

    /// Returns true if the request has matched a route, and then a route of another router. axum
    /// joins the two, so the result no longer fits the request's path.
    fn has_matched_twice(extensions: &Extensions) -> bool {
        let Some(route) = extensions.get().map(MatchedPath::as_str) else {
            return false;
        };
        let continues_after_wildcard = route
            .split_once("{*")
            .is_some_and(|(_, rest)| rest.contains('/'));
        let is_too_deep = extensions
            .get::<OriginalUri>()
            .is_some_and(|uri| depth(route) > depth(uri.path()));
        continues_after_wildcard || is_too_deep
    }

    impl Route {
        pub(super) fn of(extensions: &Extensions) -> Self {
            Self {
                matched: extensions.get().cloned(),
                prefix_length: prefix_length(extensions),
            }
        }

        pub(super) const fn is_matched(&self) -> bool {
            self.matched.is_some()
        }

        /// Returns true if the request has entered a nested router since.
        pub(super) fn may_be_nested(&self, extensions: &Extensions) -> bool {
            prefix_length(extensions) > self.prefix_length
        }

        /// Returns true if a handler has since passed the request to another router.
        pub(super) fn was_left(&self, extensions: &Extensions) -> bool {
            // The routes of two routers may have equal texts, so this compares their addresses.
            let address = |route: &MatchedPath| route.as_str().as_ptr();
            match &self.matched {
                Some(own) => extensions.get().map(address) != Some(address(own)),
                None => has_matched_twice(extensions),
            }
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

        pub(super) const fn is_matched(&self) -> bool {
            false
        }

        pub(super) const fn may_be_nested(&self, _: &Extensions) -> bool {
            true
        }

        pub(super) const fn was_left(&self, _: &Extensions) -> bool {
            false
        }
    }
}
