//! Rejects a share of the calls, and records the results of the others.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::Service;

use crate::classify::{ByError, Classify, Outcome};
use crate::error::{Executed, Kind, StackError};
use crate::sync::{ShardedArc, ShardedRef};
use crate::telemetry::{CallGuard, Metered as _};
use crate::value::Rng;

use super::layer::Shared;

/// Rejects a share of the calls to an overloaded service; created by
/// [`ThrottleLayer`](super::ThrottleLayer).
///
/// `poll_ready` decides about the next call, so a rejection neither waits for the inner service nor
/// reserves its capacity.
#[derive(Debug)]
pub struct Throttle<S, K = ByError> /* needs S::Error: StackError (add error::layer() innermost) */
{
    pub(super) inner: S,
    pub(super) shared: ShardedArc<Shared>,
    pub(super) rng: Rng,
    pub(super) classify: K,
    /// Whether the next call passes, once `poll_ready` has decided it.
    pub(super) passes: Option<bool>,
}

impl<S, K> Throttle<S, K> {
    crate::layer::accessors!();
}

impl<S: Clone, K: Clone> Clone for Throttle<S, K> {
    fn clone(&self) -> Self {
        Self {
            inner: self.inner.clone(),
            shared: self.shared.clone(),
            rng: self.rng.clone(),
            classify: self.classify.clone(),
            passes: None,
        }
    }
}

impl<S, Req, K> Service<Req> for Throttle<S, K>
where
    S: Service<Req>,
    S::Error: StackError,
    K: Classify<S::Response, S::Error> + Clone,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future, K>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        let should_pass = || self.shared.should_pass(&self.rng);
        if *self.passes.get_or_insert_with(should_pass) {
            self.inner.poll_ready(cx)
        } else {
            Poll::Ready(Ok(()))
        }
    }

    fn call(&mut self, request: Req) -> Self::Future {
        let mut call = Call {
            guard: CallGuard::start(self.shared.hold()),
            is_in_flight: false,
        };
        let should_pass = || self.shared.should_pass(&self.rng);
        let inner = if self.passes.take().unwrap_or_else(should_pass) {
            call.is_in_flight = self.shared.begin();
            Some(self.inner.call(request))
        } else {
            self.shared.record_rejection();
            None
        };
        ResponseFuture {
            inner,
            classify: self.classify.clone(),
            call,
        }
    }
}

/// The response future of a [`Throttle`].
///
/// # Cancel safety
/// Can be dropped at any time. The call then counts as cancelled.
#[pin_project]
#[derive(Debug)]
pub struct ResponseFuture<F, K> {
    /// `None` if the call is rejected.
    #[pin]
    inner: Option<F>,
    classify: K,
    call: Call,
}

/// Records the end of a call once, however it ends.
#[derive(Debug)]
struct Call {
    guard: CallGuard<Shared, ShardedRef<Shared>>,
    is_in_flight: bool,
}

impl Call {
    fn end(&mut self, outcome: Outcome) {
        if std::mem::take(&mut self.is_in_flight) {
            self.guard.record(outcome);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Outcome::Ignored);
    }
}

impl<F, K, T, E> Future for ResponseFuture<F, K>
where
    F: Future<Output = Result<T, E>>,
    K: Classify<T, E>,
    E: StackError,
{
    type Output = Result<T, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let Some(inner) = this.inner.as_pin_mut() else {
            return Poll::Ready(Err(this
                .call
                .guard
                .reject(Kind::Throttled, Executed::No)
                .into()));
        };
        let mut result = ready!(inner.poll(cx));
        let outcome = this.classify.classify(result.as_ref());
        this.call.end(outcome);
        let end = this
            .call
            .guard
            .calls()
            .end_of(&mut result, outcome, this.classify);
        this.call.guard.end(end);
        Poll::Ready(result)
    }
}
