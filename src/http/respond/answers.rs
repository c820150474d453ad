//! Settings and messages of the layers that convert errors to responses.

use std::fmt;
use std::sync::Arc;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use http::{Method, Response};

use crate::error::{Kind, Rejection};
use crate::telemetry::{self, Counter, Scope};

/// The settings of one layer that converts errors to responses. `C` is the protocol's status code.
#[derive(Clone, Debug)]
pub(crate) struct Answers<C> {
    scope: Scope,
    errors: Counter,
    codes: Vec<(Kind, C)>,
    names_layers: bool,
    /// The prefix of a problem's `type`. Used only by HTTP.
    type_base: Option<Arc<str>>,
    /// True for a HEAD request: its response has no content.
    omits_content: bool,
}

/// A protocol's status code, which creates error responses with a body of type `B`.
pub(crate) trait Answer<B>: Copy {
    /// The part of the request that the response depends on: the method, or `()` for nothing.
    type Reads;

    /// Returns the response to a rejection, or to any other error if `rejection` is `None`.
    fn answer(rejection: Option<&Rejection>, answers: &Answers<Self>) -> Response<B>;
}

/// Decides from a request whether its response has content.
#[diagnostic::on_unimplemented(
    message = "`http::RespondLayer` needs a service that takes `http::Request<_>`, but this service takes `{Req}`",
    label = "the service below this layer takes `{Req}`",
    note = "the layer reads the method, because the response to a HEAD request has no content"
)]
pub(crate) trait ContentRule<Req> {
    /// Returns true if the response has no content, whatever its status.
    fn omits_content(request: &Req) -> bool;
}

impl<Req> ContentRule<Req> for () {
    fn omits_content(_request: &Req) -> bool {
        false
    }
}

/// The response to a HEAD request has no content (RFC 9110 §9.3.2). HTTP/1 servers drop the content
/// themselves. Over HTTP/2, content breaks the stream.
impl<B> ContentRule<http::Request<B>> for Method {
    fn omits_content(request: &http::Request<B>) -> bool {
        request.method() == Self::HEAD
    }
}

/// For tests of services that need nothing from their requests.
impl ContentRule<()> for Method {
    fn omits_content((): &()) -> bool {
        false
    }
}

impl<C: Copy> Answers<C> {
    pub(crate) fn new(protocol: &'static str) -> Self {
        let scope = Scope::new("respond", protocol.into());
        Self {
            errors: scope.counter(
                "mainstay_respond_errors_total",
                "Errors that became a response of the status 500 or UNKNOWN.",
            ),
            scope,
            codes: Vec::new(),
            names_layers: false,
            type_base: None,
            omits_content: false,
        }
    }

    /// Returns a copy of the settings for requests that get no content.
    ///
    /// A copy keeps the response future small; a flag there would enlarge the future of every call.
    pub(super) fn without_content(&self) -> Self {
        Self {
            omits_content: true,
            ..self.clone()
        }
    }

    pub(super) const fn omits_content(&self) -> bool {
        self.omits_content
    }

    pub(crate) fn set(&mut self, kind: Kind, code: C) {
        self.codes.retain(|(known, _)| *known != kind);
        self.codes.push((kind, code));
    }

    pub(crate) fn name_layers(&mut self) {
        self.names_layers = true;
    }

    pub(crate) fn names_layers(&self) -> bool {
        self.names_layers
    }

    pub(super) fn set_type_base(&mut self, base: Arc<str>) {
        self.type_base = Some(base);
    }

    pub(super) fn type_base(&self) -> Option<&str> {
        self.type_base.as_deref()
    }

    /// Returns the code that was set for `kind`.
    pub(crate) fn code(&self, kind: Kind) -> Option<C> {
        let known = self.codes.iter().find(|(known, _)| *known == kind);
        known.map(|(_, code)| *code)
    }

    pub(super) fn unexpected(&self, error: &dyn fmt::Display) {
        self.errors.increment(1);
        telemetry::event(
            &self.scope,
            "responded to an unexpected error",
            format_args!("{}", telemetry::without_secrets(error)),
        );
    }
}

/// Returns a field for the response: a header in HTTP, or metadata in gRPC.
///
/// - A stale token: the highest fencing token that was seen.
/// - A node that is not the leader: the id of the leader, if known.
#[cfg(feature = "coordination")]
pub(crate) fn hint(rejection: &Rejection) -> Option<(HeaderName, HeaderValue)> {
    use std::error::Error as _;

    use crate::coordination::{NotLeader, Stale};

    let source = rejection.source()?;
    if let Some(stale) = source.downcast_ref::<Stale>() {
        let name = HeaderName::from_static(Stale::FIELD.name());
        return Some((name, stale.high().into()));
    }
    let leader = source.downcast_ref::<NotLeader>()?.leader()?;
    let name = HeaderName::from_static(NotLeader::FIELD.name());
    Some((name, HeaderValue::from(leader.0)))
}

#[cfg(not(feature = "coordination"))]
pub(crate) const fn hint(_rejection: &Rejection) -> Option<(HeaderName, HeaderValue)> {
    None
}

/// Writes the exceeded rate limits of a rejection.
#[cfg(feature = "rate")]
pub(super) fn write_limits(rejection: &Rejection, headers: &mut HeaderMap) {
    crate::http::rate::write_exceeded(rejection, headers);
}

#[cfg(not(feature = "rate"))]
pub(super) const fn write_limits(_rejection: &Rejection, _headers: &mut HeaderMap) {}
