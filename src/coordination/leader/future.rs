//! The response future of a call that runs under a term.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::Service;

use crate::context::{CapturedContext, WithContext};
use crate::coordination::Guarded;
use crate::error::{Executed, Kind, StackError};
use crate::telemetry::CallGuard;

use super::layer::{Shared, reject};

/// The response of a [`LeaderOnly`](super::LeaderOnly).
///
/// # Panics
/// If it has to wait outside of a tokio runtime with time enabled.
///
/// # Cancel safety
/// Dropping the future at any time drops the inner future and counts the call as cancelled. The
/// call is then no longer work of the term.
#[pin_project]
pub struct ResponseFuture<S: Service<Req>, Req> {
    #[pin]
    state: State<S, Req>,
}

#[pin_project(project = StateProjection)]
enum State<S: Service<Req>, Req> {
    Running(#[pin] Running<S, Req>),
    /// A call through a layer that was off. The inner future is dropped before the call is counted.
    Unbound(#[pin] Call<S, Req>, CallGuard<Shared>),
    Ended(Option<S::Error>),
}

/// Field order: the inner future is dropped before the call is counted.
#[pin_project]
struct Running<S: Service<Req>, Req> {
    #[pin]
    work: Guarded<Call<S, Req>>,
    call_guard: CallGuard<Shared>,
}

impl<S: Service<Req>, Req> ResponseFuture<S, Req> {
    pub(super) const fn running(
        work: Guarded<Call<S, Req>>,
        call_guard: CallGuard<Shared>,
    ) -> Self {
        let state = State::Running(Running { work, call_guard });
        Self { state }
    }

    pub(super) const fn unbound(call: Call<S, Req>, call_guard: CallGuard<Shared>) -> Self {
        let state = State::Unbound(call, call_guard);
        Self { state }
    }

    pub(super) const fn ended(error: S::Error) -> Self {
        let state = State::Ended(Some(error));
        Self { state }
    }
}

impl<S, Req> Future for ResponseFuture<S, Req>
where
    S: Service<Req>,
    S::Error: StackError,
{
    type Output = Result<S::Response, S::Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.project().state;
        let response = match state.as_mut().project() {
            StateProjection::Running(running) => ready!(running.poll_response(cx)),
            StateProjection::Unbound(call, call_guard) => {
                let result = ready!(call.poll(cx));
                call_guard.record_result(&result);
                result
            }
            StateProjection::Ended(error) => Err(error.take().expect("polled after ready")),
        };
        // Drops the inner future before the caller gets the response. The call is then no longer
        // work of the term.
        state.set(State::Ended(None));
        Poll::Ready(response)
    }
}

impl<S, Req> Running<S, Req>
where
    S: Service<Req>,
    S::Error: StackError,
{
    /// Returns the response of the inner service, or a rejection if the term ended first.
    fn poll_response(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Response, S::Error>> {
        let mut this = self.project();
        let call_guard = this.call_guard;
        let rejection = match ready!(this.work.as_mut().poll_and_keep_inner(cx)) {
            // The process may have been suspended since the term was checked, so the response may
            // be outdated.
            Ok(Ok(_)) if !this.work.term().is_valid() => {
                reject(call_guard, Kind::LeadershipLost, Executed::Yes)
            }
            Ok(result) => {
                call_guard.record_result(&result);
                return Poll::Ready(result);
            }
            Err(_) if this.work.inner().is_some_and(Call::has_started) => {
                reject(call_guard, Kind::LeadershipLost, Executed::Unknown)
            }
            Err(_) => reject(call_guard, Kind::NotLeader, Executed::No),
        };
        Poll::Ready(Err(rejection.into()))
    }
}

impl<S: Service<Req>, Req> fmt::Debug for ResponseFuture<S, Req> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.state {
            State::Running(running) => f.debug_tuple("Running").field(&running.work).finish(),
            State::Unbound(call, _) => f.debug_tuple("Unbound").field(call).finish(),
            State::Ended(_) => f.write_str("Ended"),
        }
    }
}

/// A call that waits for the inner service or runs in it.
#[pin_project(project = CallProjection)]
pub(super) enum Call<S: Service<Req>, Req> {
    /// Carries the context of the caller, because the future may be polled outside of that context.
    Waiting(#[pin] WithContext<CallWhenReady<S, Req>>),
    Running(#[pin] S::Future),
}

impl<S: Service<Req>, Req> Call<S, Req> {
    pub(super) fn waiting(inner: S, request: Req) -> Self {
        Self::Waiting(CapturedContext::take().over(CallWhenReady(Some((inner, request)))))
    }

    /// Returns true if the inner service has received the request.
    const fn has_started(&self) -> bool {
        matches!(self, Self::Running(_))
    }
}

impl<S: Service<Req>, Req> Future for Call<S, Req> {
    type Output = Result<S::Response, S::Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            match self.as_mut().project() {
                CallProjection::Waiting(waiting) => {
                    let future = ready!(waiting.poll(cx))?;
                    self.set(Self::Running(future));
                }
                CallProjection::Running(future) => return future.poll(cx),
            }
        }
    }
}

/// Waits until the inner service is ready, and then calls it.
///
/// The service is dropped before the request, so that its reserved capacity is released first. The
/// option is empty after the call, even if the call panicked.
pub(super) struct CallWhenReady<S, Req>(Option<(S, Req)>);

/// The service and the request are never pinned.
impl<S, Req> Unpin for CallWhenReady<S, Req> {}

impl<S: Service<Req>, Req> Future for CallWhenReady<S, Req> {
    type Output = Result<S::Future, S::Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        const AFTER_READY: &str = "polled after ready";
        let (inner, _) = self.0.as_mut().expect(AFTER_READY);
        ready!(inner.poll_ready(cx))?;
        let (mut inner, request) = self.0.take().expect(AFTER_READY);
        Poll::Ready(Ok(inner.call(request)))
    }
}

impl<S: Service<Req>, Req> fmt::Debug for Call<S, Req> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Waiting(_) => "Waiting",
            Self::Running(_) => "Running",
        })
    }
}
