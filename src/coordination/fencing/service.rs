//! The service that admits calls of the current term, and reads the tokens of requests.

use std::mem;
use std::sync::Arc;
use std::task::{Context, Poll};

use tower::Service;

use crate::context::Carrier;
use crate::coordination::{FencingGate, FencingToken, GateError, MalformedToken, Permit};
use crate::error::{Executed, Kind, StackError};
use crate::telemetry::CallGuard;

use super::future::{AdmittedCall, DeferredCall, WaitingCall, reject};
use super::layer::{AdmissionRules, Shared};
use super::{FencingFuture, OnMissing};

/// Forwards calls whose term is not over. Created by [`FencingLayer`](super::FencingLayer).
///
/// Ready when the inner service is ready. A call that waits at the start of a term therefore keeps
/// the reserved capacity of the inner service. This happens once per term.
#[derive(Clone, Debug)]
pub struct Fencing<S, T = TokenField> /* needs S::Error: StackError (add error::layer() innermost), S: Clone, T: Bearer<Request> */
{
    inner: S,
    gate: FencingGate,
    shared: Arc<Shared>,
    rules: AdmissionRules,
    extractor: T,
}

impl<S, T> Fencing<S, T> {
    pub(super) const fn new(
        inner: S,
        gate: FencingGate,
        shared: Arc<Shared>,
        rules: AdmissionRules,
        extractor: T,
    ) -> Self {
        Self {
            inner,
            gate,
            shared,
            rules,
            extractor,
        }
    }

    crate::layer::accessors!();
}

impl<S, Req, T> Service<Req> for Fencing<S, T>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    T: Bearer<Req> + Clone,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = FencingFuture<S, Req, T>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Req) -> Self::Future {
        let mut call_guard = CallGuard::new(&self.shared);
        let token = match self.extractor.token(&request) {
            Ok(Some(token)) => token,
            Ok(None) if self.rules.on_missing == OnMissing::Pass => {
                return self.run(request, AdmittedCall::unfenced(call_guard));
            }
            Ok(None) => {
                return FencingFuture::rejected(
                    call_guard.reject(Kind::TokenMissing, Executed::No),
                );
            }
            Err(_) => {
                return FencingFuture::rejected(
                    call_guard.reject(Kind::TokenMalformed, Executed::No),
                );
            }
        };
        match self.gate.try_enter_with(token, self.rules.overlap) {
            Ok(permit) => self.run(request, AdmittedCall::new(permit, call_guard)),
            Err(GateError::Unrecorded) => self.wait(request, token, call_guard),
            Err(error) => FencingFuture::rejected(reject(&mut call_guard, error)),
        }
    }
}

impl<S: Clone, T: Clone> Fencing<S, T> {
    fn run<Req>(&mut self, mut request: Req, admitted: AdmittedCall) -> FencingFuture<S, Req, T>
    where
        S: Service<Req>,
        T: Bearer<Req>,
    {
        self.extractor.let_in(&mut request, admitted.permit());
        FencingFuture::running(self.inner.call(request), admitted)
    }

    /// Moves the ready instance into the future, and replaces it with a clone.
    fn wait<Req>(
        &mut self,
        request: Req,
        token: FencingToken,
        call_guard: CallGuard<Shared>,
    ) -> FencingFuture<S, Req, T>
    where
        S: Service<Req>,
    {
        let entry = self.gate.pending_entry(token, self.rules.overlap);
        let waiting = WaitingCall::new(entry, call_guard);
        let fresh = self.inner.clone();
        let inner = mem::replace(&mut self.inner, fresh);
        FencingFuture::deferred(DeferredCall::new(
            inner,
            request,
            self.extractor.clone(),
            waiting,
        ))
    }
}

/// A token extractor: reads the fencing token of a request. Implemented for closures of the form
/// `Fn(&Req) -> Result<Option<FencingToken>, MalformedToken>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot read the fencing token of `{Req}`",
    note = "if `{Req}` does not implement `Carrier`, pass a function that returns its token: `.bearer(|request: &Request| Ok(request.token))`"
)]
pub trait Bearer<Req> {
    /// Returns the token, or `None` if the request has none.
    ///
    /// # Errors
    /// If the request's token is malformed.
    fn token(&self, request: &Req) -> Result<Option<FencingToken>, MalformedToken>;

    /// Called when the request is admitted. `permit` is `None` if the request has no token. An
    /// implementation can attach data to the request for the service below. Default: does nothing.
    fn let_in(&self, _request: &mut Req, _permit: Option<&Permit>) {}
}

impl<F, Req> Bearer<Req> for F
where
    F: Fn(&Req) -> Result<Option<FencingToken>, MalformedToken>,
{
    fn token(&self, request: &Req) -> Result<Option<FencingToken>, MalformedToken> {
        self(request)
    }
}

/// The default: reads the token from the field [`fencing-token`](FencingToken::FIELD) of the
/// message. This is an HTTP header or a gRPC metadata key. If the field occurs more than once, the
/// token is malformed.
///
/// It attaches a clone of the [`Permit`] to the request if the request type can hold one, as
/// `http::Request` does in its extensions. A permit that was attached before is replaced or
/// removed. A handler can use the permit's [`token`](Permit::token) in the condition of a write.
/// Work that continues after the caller has left should keep the permit.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenField;

impl<Req: Carrier> Bearer<Req> for TokenField {
    fn token(&self, request: &Req) -> Result<Option<FencingToken>, MalformedToken> {
        FencingToken::read(request)
    }

    fn let_in(&self, request: &mut Req, permit: Option<&Permit>) {
        match permit {
            Some(permit) => request.attach(permit.clone()),
            None => request.detach::<Permit>(),
        }
    }
}
