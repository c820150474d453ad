//! The response future of the server and client layers, and the trait that applies the deadline to
//! a response body.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;

use crate::classify::Outcome;
use crate::context::{Deadline, Entered, Priority, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::telemetry::CallGuard;
use crate::time::{self, Instant, Timer};

use super::message::Counters;

/// The response future of [`DeadlineServer`](super::DeadlineServer) and
/// [`DeadlineClient`](super::DeadlineClient).
///
/// # Cancel safety
/// Dropping it at any time drops the inner future and its timer, and counts the call as cancelled.
#[pin_project]
#[derive(Debug)]
pub struct ResponseFuture<F, C> {
    #[pin]
    state: State<F>,
    cover: C,
}

#[pin_project(project = StateProjection)]
#[derive(Debug)]
enum State<F> {
    Called(#[pin] Call<F>),
    Rejected(Option<Rejection>),
}

/// `inner` is the first field, so that it is dropped before the call is counted.
#[pin_project]
#[derive(Debug)]
struct Call<F> {
    #[pin]
    inner: F,
    deadline: CallDeadline,
    /// The priority that a server has read.
    priority: Option<Priority>,
    #[pin]
    timer: Timer,
    guard: CallGuard<Counters>,
}

/// The deadline of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallDeadline {
    /// The call has no deadline. No clock was read.
    Unlimited,
    /// `kind` is the rejection if the deadline passes.
    Until {
        started: Instant,
        deadline: Deadline,
        kind: Kind,
    },
}

impl CallDeadline {
    pub(super) const fn get(self) -> Deadline {
        match self {
            Self::Unlimited => Deadline::NEVER,
            Self::Until { deadline, .. } => deadline,
        }
    }

    /// Returns the rejection of a call that passed its deadline at `now`.
    fn expire(self, now: Instant, guard: &mut CallGuard<Counters>) -> Rejection {
        let Self::Until {
            started,
            deadline,
            kind,
        } = self
        else {
            unreachable!("the timer is armed only if there is a deadline")
        };
        let elapsed = now.saturating_duration_since(started);
        let rejection = guard.reject(kind, Executed::Unknown);
        rejection.with_limit(deadline.remaining(started), elapsed)
    }
}

impl<F, C> ResponseFuture<F, C> {
    pub(super) const fn called(
        inner: F,
        deadline: CallDeadline,
        priority: Option<Priority>,
        guard: CallGuard<Counters>,
        cover: C,
    ) -> Self {
        let call = Call {
            inner,
            deadline,
            priority,
            timer: Timer::unarmed(),
            guard,
        };
        Self {
            state: State::Called(call),
            cover,
        }
    }

    /// Rejects the call without calling the inner service.
    pub(super) fn rejected(mut guard: CallGuard<Counters>, cover: C) -> Self {
        let rejection = guard.reject(Kind::DeadlineExceeded, Executed::No);
        Self {
            state: State::Rejected(Some(rejection)),
            cover,
        }
    }
}

impl<F, T, E, C> Future for ResponseFuture<F, C>
where
    F: Future<Output = Result<T, E>>,
    E: StackError,
    C: Cover<T>,
{
    type Output = Result<C::Response, E>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        let rejection = match this.state.as_mut().project() {
            StateProjection::Called(mut call) => {
                match ready!(call.as_mut().poll_response(this.cover, cx)) {
                    Ok(result) => {
                        let deadline = call.deadline.get().of_body();
                        let covered = |response| this.cover.cover(response, deadline);
                        return Poll::Ready(result.map(covered));
                    }
                    Err(rejection) => {
                        // Drop the inner future before the caller gets the error.
                        this.state.set(State::Rejected(None));
                        rejection
                    }
                }
            }
            StateProjection::Rejected(rejection) => rejection.take().expect("polled after ready"),
        };
        Poll::Ready(Err(rejection.into()))
    }
}

impl<F, T, E> Call<F>
where
    F: Future<Output = Result<T, E>>,
    E: StackError,
{
    /// Returns the inner service's result, or a rejection if the deadline passed first.
    fn poll_response(
        self: Pin<&mut Self>,
        cover: &impl Cover<T>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<F::Output, Rejection>> {
        let mut this = self.project();
        let deadline = this.deadline.get();
        let polled = {
            let _deadline = enter_deadline(deadline);
            let _priority = this.priority.map(Entered::new);
            this.inner.poll(cx)
        };
        if let Poll::Ready(result) = polled {
            this.guard
                .record_classified(&result, |response| cover.judge(response));
            return Poll::Ready(Ok(result));
        }
        if !this.timer.is_armed() {
            this.timer.as_mut().arm("deadline", deadline.instant());
        }
        ready!(this.timer.poll_fired(cx));
        Poll::Ready(Err(this.deadline.expire(time::now(), this.guard)))
    }
}

/// Decides whether the deadline applies to the response body too. It always applies to the response
/// headers.
///
/// The HTTP and gRPC adapters wrap the body, so that it ends when the deadline passes while it
/// streams.
pub trait Cover<Res> {
    /// The response that the caller receives.
    type Response;

    /// Called when the inner service has responded in time.
    ///
    /// `deadline` applies to the data that streams after the response headers. On a server it is
    /// [`Deadline::NEVER`] unless the caller sent a deadline.
    fn cover(&self, response: Res, deadline: Deadline) -> Self::Response;

    /// Returns the outcome that the status page counts for this response.
    #[doc(hidden)]
    fn judge(&self, _response: &Res) -> Outcome {
        Outcome::Success
    }
}

/// Default: the deadline applies to the response headers, and not to the body.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeadOnly;

impl<Res> Cover<Res> for HeadOnly {
    type Response = Res;

    fn cover(&self, response: Res, _deadline: Deadline) -> Res {
        response
    }
}
