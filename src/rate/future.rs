//! The response future: one call from its wait to its response.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::Service;

use crate::context::{Deadline, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::sync::{Lock, ShardedRef};
use crate::telemetry::{End, Tally};
use crate::time::{self, Instant, Timer};

use super::bucket::Bucket;
use super::layer::Shared;
use super::policy::Payment;
use super::remote::{Exceeded, Verdict};
use super::store::BoxFuture;
use super::{RateExceeded, Report};

/// The response future of a [`RateLimit`](super::RateLimit).
///
/// # Cancel safety
/// Can be dropped at any time. A call that still waits for its turn gives its price back, unless
/// another call waits behind it. The call counts as cancelled.
#[pin_project]
pub struct ResponseFuture<S: Service<Req>, Req, R> {
    #[pin]
    state: State<S, Req, R>,
}

/// An `Option` is empty only during a state change, and after a panic in one.
#[pin_project(project = StateProjection)]
enum State<S: Service<Req>, Req, R> {
    /// The timer is for the deadline. Boxed because it is large and rarely needed.
    Waiting(Option<WaitingCall<S, Req, R>>, Option<Pin<Box<Timer>>>),
    /// The inner future comes first, so that it is dropped before the call is counted.
    Running(#[pin] S::Future, Option<Admitted<R>>),
    Ended(Option<S::Error>),
}

/// A call that has not reached the inner service.
pub(super) struct WaitingCall<S, Req, R> {
    pub(super) inner: S,
    pub(super) request: Req,
    /// `None` once the limits allow the call. Then it waits for the inner service.
    pub(super) wait: Option<Box<Wait>>,
    pub(super) started: Instant,
    pub(super) deadline: Deadline,
    pub(super) admitted: Admitted<R>,
}

/// The reason why the limits do not allow a call yet.
pub(super) enum Wait {
    /// The call asks the store of a shared limit. The lock keeps the response future `Sync`.
    Store(Lock<BoxFuture<'static, Verdict>>),
    Turn(Turn),
}

/// A call that has paid, or that asks a store.
pub(super) struct Admitted<R> {
    pub(super) tally: Tally<Shared, ShardedRef<Shared>>,
    pub(super) report: R,
    /// Only if the layer reports.
    pub(super) bucket: Option<Arc<Bucket>>,
}

/// The time at which a waiting call may pass. If it is dropped before, the price is given back.
pub(super) struct Turn {
    timer: Pin<Box<Timer>>,
    bucket: Arc<Bucket>,
    payment: Option<Payment>,
    shared: ShardedRef<Shared>,
}

impl Turn {
    pub(super) fn new(
        bucket: Arc<Bucket>,
        payment: Option<Payment>,
        shared: ShardedRef<Shared>,
        at: Option<Instant>,
    ) -> Self {
        shared.waiting.increment(1.0);
        Self {
            timer: Box::pin(Timer::armed("rate", at)),
            bucket,
            payment,
            shared,
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.shared.waiting.decrement(1.0);
        if let Some(payment) = self.payment {
            self.bucket.undo(payment);
        }
    }
}

impl<S: Service<Req>, Req, R> ResponseFuture<S, Req, R> {
    #[inline]
    pub(super) const fn waiting(call: WaitingCall<S, Req, R>) -> Self {
        Self {
            state: State::Waiting(Some(call), None),
        }
    }

    #[inline]
    pub(super) const fn running(inner: S::Future, admitted: Admitted<R>) -> Self {
        Self {
            state: State::Running(inner, Some(admitted)),
        }
    }

    #[inline]
    pub(super) const fn ended(error: S::Error) -> Self {
        Self {
            state: State::Ended(Some(error)),
        }
    }
}

impl<S, Req, R> Future for ResponseFuture<S, Req, R>
where
    S: Service<Req>,
    S::Error: StackError,
    R: Report<S::Response>,
{
    type Output = Result<S::Response, S::Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        const AFTER_READY: &str = "polled after ready";
        let mut state = self.project().state;
        let result = loop {
            match state.as_mut().project() {
                StateProjection::Waiting(slot, timer) => {
                    let call = slot.as_mut().expect(AFTER_READY);
                    if let Err(error) = ready!(call.poll_inner(timer, cx)) {
                        break Err(error);
                    }
                    let (inner, admitted) = slot.take().expect(AFTER_READY).call();
                    state.set(State::Running(inner, Some(admitted)));
                }
                StateProjection::Running(inner, slot) => {
                    let result = ready!(inner.poll(cx));
                    let admitted = slot.take().expect(AFTER_READY);
                    break admitted.answer(result);
                }
                StateProjection::Ended(error) => break Err(error.take().expect(AFTER_READY)),
            }
        };
        // Releases everything that the call held before the caller sees the result.
        state.set(State::Ended(None));
        Poll::Ready(result)
    }
}

impl<S, Req, R> WaitingCall<S, Req, R>
where
    S: Service<Req>,
    S::Error: StackError,
{
    /// Returns `Ready(Ok)` when the limits allow the call and the inner service is ready.
    fn poll_inner(
        &mut self,
        timer: &mut Option<Pin<Box<Timer>>>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), S::Error>> {
        while let Some(wait) = self.wait.as_deref_mut() {
            let verdict = match wait {
                Wait::Store(asking) => ready!(asking.lock().as_mut().poll(cx)),
                Wait::Turn(turn) => {
                    ready!(turn.timer.as_mut().poll_fired(cx));
                    turn.payment = None;
                    Ok(None)
                }
            };
            match verdict {
                Ok(turn) => self.wait = turn.map(|turn| Box::new(Wait::Turn(turn))),
                Err(exceeded) => return Poll::Ready(Err(self.reject(exceeded).into())),
            }
        }
        match self.inner.poll_ready(cx) {
            Poll::Ready(Ok(())) if !self.deadline.has_passed(time::now()) => {
                return Poll::Ready(Ok(()));
            }
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(error)) => {
                self.admitted.tally.end(End::Error);
                return Poll::Ready(Err(error));
            }
            Poll::Pending => {
                let at = self.deadline.instant();
                let timer = timer.get_or_insert_with(|| Box::pin(Timer::armed("rate", at)));
                ready!(timer.as_mut().poll_fired(cx));
            }
        }
        Poll::Ready(Err(self.expire(time::now()).into()))
    }

    fn reject(&mut self, exceeded: Exceeded) -> Rejection {
        let Admitted { tally, bucket, .. } = &mut self.admitted;
        let rejection = tally.reject(Kind::RateLimited, Executed::No);
        let rejection = rejection.with_retry_after(exceeded.retry_after);
        let Some(bucket) = bucket else {
            return rejection;
        };
        let limits = RateExceeded::new(tally.remaining(bucket), exceeded.cost);
        rejection.with_source(Arc::new(limits))
    }

    fn expire(&mut self, now: Instant) -> Rejection {
        let elapsed = now.saturating_duration_since(self.started);
        self.admitted
            .tally
            .reject(Kind::DeadlineExceeded, Executed::No)
            .with_limit(self.deadline.remaining(self.started), elapsed)
    }

    /// Calls the instance that was made ready.
    fn call(mut self) -> (S::Future, Admitted<R>) {
        // The future may be polled outside the scope in which it was created.
        let _deadline = enter_deadline(self.deadline);
        (self.inner.call(self.request), self.admitted)
    }
}

impl<R> Admitted<R> {
    #[inline]
    fn answer<Res, E>(mut self, mut result: Result<Res, E>) -> Result<Res, E>
    where
        R: Report<Res>,
    {
        self.tally.answered(&result);
        if let (Some(bucket), Ok(response)) = (&self.bucket, &mut result) {
            self.report.report(&self.tally.remaining(bucket), response);
        }
        result
    }
}

impl<S: Service<Req>, Req, R> fmt::Debug for ResponseFuture<S, Req, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match &self.state {
            State::Waiting(..) => "Waiting",
            State::Running(..) => "Running",
            State::Ended(_) => "Ended",
        };
        f.debug_tuple("ResponseFuture").field(&state).finish()
    }
}
