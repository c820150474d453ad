//! The response future: one call and its attempts.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tokio::task::coop;
use tower::Service;

use crate::classify::{Classify, Failure, Outcome};
use crate::context::{CallContext, enter_attempt, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::replay::Replay;
use crate::sync::ShardedRef;
use crate::telemetry::{End, Tally};
use crate::time;
use crate::timer::Timer;

use super::Stop;
use super::layer::Shared;
use super::policy::{ReplaySafety, RetryDecision};
use super::service::{RetryGuard, copy};

/// The result of one attempt.
type AttemptResult<S, Req> = Result<<S as Service<Req>>::Response, <S as Service<Req>>::Error>;

/// The response future of a [`Retry`](super::Retry).
///
/// # Cancel safety
/// Can be dropped at any time. This drops the running attempt or the wait, refunds a retry that was
/// not sent, and counts the call as cancelled.
#[pin_project]
pub struct ResponseFuture<S, Req, K, R, X>
where
    S: Service<Req>,
{
    #[pin]
    state: State<S::Future, AttemptResult<S, Req>, S, Req, K, R, X>,
}

/// Prints no contents, so that requests and responses need not be `Debug`.
impl<S: Service<Req>, Req, K, R, X> fmt::Debug for ResponseFuture<S, Req, K, R, X> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseFuture").finish_non_exhaustive()
    }
}

#[pin_project(project = StateProjection)]
enum State<F, T, S, Req, K, R, X> {
    Called(#[pin] Call<F, T, S, Req, K, R, X>),
    Forwarded(#[pin] Forwarded<F, S, K>),
    Rejected(Option<Rejection>),
}

/// A call that an outer layer retries. `inner` comes first, so that it is dropped before the call
/// is counted.
#[pin_project]
struct Forwarded<F, S, K> {
    #[pin]
    inner: F,
    classify: K,
    tally: Tally<Shared<S>, ShardedRef<Shared<S>>>,
}

/// `stage` comes first, so that the attempt is dropped before the call is counted.
#[pin_project]
struct Call<F, T, S, Req, K, R, X> {
    #[pin]
    stage: Stage<F, T, S>,
    retrier: Retrier<S, Req, K, R, X>,
}

#[pin_project(project = StageProjection)]
enum Stage<F, T, S> {
    Attempt(#[pin] F),
    /// Boxed: most calls do not fail, and it would enlarge every future.
    Wait(Pin<Box<Wait<T, S>>>),
}

#[pin_project]
struct Wait<T, S> {
    #[pin]
    timer: Timer,
    phase: Phase<S>,
    /// The result of the previous attempt. The call ends with it if no retry can be sent.
    last: Option<T>,
}

enum Phase<S> {
    Sleeping,
    /// The service for the next attempt. `None` once the attempt is sent or the call has ended.
    Readying(Option<S>),
}

/// State of a call that outlives its attempts. Decides on retries and sends them.
pub(super) struct Retrier<S, Req, K, R, X> {
    /// The request for the next attempt. `None` while the last attempt runs, and if the request
    /// cannot be copied.
    pub(super) copy: Option<Req>,
    pub(super) classify: K,
    pub(super) replay: R,
    pub(super) context: X,
    pub(super) guard: RetryGuard<S>,
}

impl<S: Service<Req>, Req, K, R, X> ResponseFuture<S, Req, K, R, X> {
    #[inline]
    pub(super) const fn called(attempt: S::Future, retrier: Retrier<S, Req, K, R, X>) -> Self {
        let stage = Stage::Attempt(attempt);
        Self {
            state: State::Called(Call { stage, retrier }),
        }
    }

    #[inline]
    pub(super) const fn forwarded(
        inner: S::Future,
        classify: K,
        tally: Tally<Shared<S>, ShardedRef<Shared<S>>>,
    ) -> Self {
        Self {
            state: State::Forwarded(Forwarded {
                inner,
                classify,
                tally,
            }),
        }
    }

    #[inline]
    pub(super) const fn rejected(rejection: Rejection) -> Self {
        Self {
            state: State::Rejected(Some(rejection)),
        }
    }
}

impl<S, Req, K, R, X> Future for ResponseFuture<S, Req, K, R, X>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error>,
    R: Replay<Req>,
    X: CallContext<Req>,
{
    type Output = Result<S::Response, S::Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project().state.project() {
            StateProjection::Called(call) => call.poll_call(cx),
            StateProjection::Forwarded(forwarded) => {
                let this = forwarded.project();
                let result = ready!(this.inner.poll(cx));
                let outcome = this.classify.classify(result.as_ref());
                this.tally.end(End::classified(&result, outcome));
                Poll::Ready(result)
            }
            StateProjection::Rejected(rejection) => {
                Poll::Ready(Err(rejection.take().expect("polled after ready").into()))
            }
        }
    }
}

impl<S, Req, K, R, X> Call<S::Future, AttemptResult<S, Req>, S, Req, K, R, X>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error>,
    R: Replay<Req>,
    X: CallContext<Req>,
{
    fn poll_call(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Response, S::Error>> {
        let this = self.project();
        let (mut stage, retrier) = (this.stage, this.retrier);
        loop {
            match stage.as_mut().project() {
                StageProjection::Attempt(attempt) => {
                    let mut result = ready!(retrier.poll_attempt(attempt, cx));
                    let outcome = retrier.classify.classify(result.as_ref());
                    let Some(timer) = retrier.on_result(outcome, &mut result) else {
                        retrier.guard.close(End::classified(&result, outcome));
                        return Poll::Ready(
                            result.map_err(|error| retrier.correct_executed(error)),
                        );
                    };
                    // This drops the attempt before the wait starts.
                    stage.set(Stage::Wait(Box::pin(Wait {
                        timer,
                        phase: Phase::Sleeping,
                        last: Some(result),
                    })));
                }
                StageProjection::Wait(wait) => match ready!(retrier.poll_send(wait.as_mut(), cx)) {
                    Ok(attempt) => stage.set(Stage::Attempt(attempt)),
                    Err(result) => {
                        return Poll::Ready(
                            result.map_err(|error| retrier.correct_executed(error)),
                        );
                    }
                },
            }
        }
    }
}

impl<S, Req, K, R, X> Retrier<S, Req, K, R, X>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error>,
    R: Replay<Req>,
    X: CallContext<Req>,
{
    #[inline]
    fn poll_attempt(
        &self,
        attempt: Pin<&mut S::Future>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Response, S::Error>> {
        let _entered = enter_attempt(self.guard.state.attempt());
        attempt.poll(cx)
    }

    /// Handles the result of an attempt. Returns the timer of the wait if the call is retried,
    /// which the budget has then allowed. Returns `None` if the call ends with `result`.
    fn on_result(&mut self, outcome: Outcome, result: &mut AttemptResult<S, Req>) -> Option<Timer> {
        self.guard.settle(outcome);
        match outcome {
            Outcome::Success => None,
            Outcome::Ignored => {
                self.stop(Stop::NotTransient, result);
                None
            }
            Outcome::Failure(failure) => self.on_failure(failure, result),
        }
    }

    #[cold]
    fn on_failure(
        &mut self,
        failure: Failure,
        result: &mut AttemptResult<S, Req>,
    ) -> Option<Timer> {
        let safety = match &self.copy {
            Some(copy) if !self.replay.is_intact(copy) => ReplaySafety::NotReplayable,
            Some(copy) if self.replay.is_safe(copy) => ReplaySafety::Safe,
            Some(_) => ReplaySafety::Unsafe,
            None => ReplaySafety::NotReplayable,
        };
        let now = time::now();
        let next = self.guard.decide(failure, safety, now);
        let stop = match next {
            RetryDecision::Stop(stop) => stop,
            RetryDecision::RetryAt(_) if !self.guard.withdraw(now, failure) => Stop::Budget,
            RetryDecision::RetryAt(at) if at > now => return Some(Timer::at("retry", at)),
            RetryDecision::RetryAt(_) => return Some(Timer::unarmed()),
        };
        self.stop(stop, result);
        None
    }

    /// Counts why the call is not retried, and notes the reason on the response.
    fn stop(&self, why: Stop, result: &mut AttemptResult<S, Req>) {
        self.guard.stop(why);
        if let Ok(response) = result {
            self.classify.note(response, why);
        }
    }

    /// Waits, makes a service ready and sends the next attempt. Returns the final result if no
    /// attempt can be sent.
    #[cold]
    fn poll_send(
        &mut self,
        wait: Pin<&mut Wait<AttemptResult<S, Req>, S>>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Future, AttemptResult<S, Req>>> {
        let mut wait = wait.project();
        if let Phase::Sleeping = *wait.phase {
            if wait.timer.is_armed() {
                ready!(wait.timer.as_mut().poll_fired(cx));
                wait.timer.set(Timer::unarmed());
            } else {
                // Yields to other tasks, so that a call which fails immediately each time cannot
                // block them.
                ready!(coop::poll_proceed(cx)).made_progress();
            }
            *wait.phase = Phase::Readying(Some(self.guard.shared().spare()));
        }
        // Taken out, so that both are dropped if the call ends here.
        let service = match wait.phase {
            Phase::Sleeping => None,
            Phase::Readying(service) => service.take(),
        };
        let (Some(mut service), Some(request)) = (service, self.copy.take()) else {
            return Poll::Ready(Err(self.give_up(Stop::NotReplayable, wait.last.take())));
        };
        let stop = match service.poll_ready(cx) {
            Poll::Ready(Ok(())) => match self.guard.state.overdue(time::now()) {
                // The previous attempt may have continued to read the body after it was dropped.
                None if !self.replay.is_intact(&request) => Stop::NotReplayable,
                None => {
                    // Dropped first: it may hold a connection that the next attempt can use.
                    drop(wait.last.take());
                    return Poll::Ready(Ok(self.send(service, request)));
                }
                Some(stop) => stop,
            },
            Poll::Ready(Err(error)) => {
                self.guard.stop(Stop::NotReady);
                self.guard.close(End::Error);
                return Poll::Ready(Err(Err(error)));
            }
            Poll::Pending => match self.poll_unready(wait.timer, cx) {
                Poll::Ready(stop) => stop,
                Poll::Pending => {
                    *wait.phase = Phase::Readying(Some(service));
                    self.copy = Some(request);
                    return Poll::Pending;
                }
            },
        };
        drop((service, request));
        Poll::Ready(Err(self.give_up(stop, wait.last.take())))
    }

    /// Called while the service is not ready. Returns `Ready` with the reason once that has lasted
    /// too long.
    fn poll_unready(&self, mut timer: Pin<&mut Timer>, cx: &mut Context<'_>) -> Poll<Stop> {
        if !timer.is_armed() {
            let ready_max = self.guard.shared().settings().get().ready_max;
            timer
                .as_mut()
                .arm("retry", self.guard.state.ready_by(ready_max, time::now()));
        }
        ready!(timer.poll_fired(cx));
        let overdue = self.guard.state.overdue(time::now());
        Poll::Ready(overdue.unwrap_or(Stop::NotReady))
    }

    fn send(&mut self, mut service: S, mut request: Req) -> S::Future {
        let attempt = self.guard.state.attempt();
        let copy = copy(&request, attempt, &self.replay);
        self.context.mark(&mut request, attempt);
        self.guard.send();
        // As for the first attempt. This future may be polled outside the caller's scope.
        let _deadline = enter_deadline(self.guard.state.deadline());
        let _entered = enter_attempt(attempt);
        let sent = service.call(request);
        self.copy = copy;
        sent
    }

    /// Corrects `executed` of a final rejection. It describes the last attempt only, but the caller
    /// reads it as a statement about the whole call.
    fn correct_executed(&self, error: S::Error) -> S::Error {
        match error.rejection() {
            Some(rejection)
                if rejection.executed() == Executed::No && self.guard.state.may_have_run() =>
            {
                rejection.clone().may_have_run().into()
            }
            _ => error,
        }
    }

    /// Ends the call with its last result because no retry can be sent.
    fn give_up(&mut self, why: Stop, last: Option<AttemptResult<S, Req>>) -> AttemptResult<S, Req> {
        // `last` is missing only if the future is polled again after a panic.
        let mut last = last.unwrap_or_else(|| {
            let kind = Kind::NotReady;
            Err(self.guard.reject(kind, Executed::Unknown).into())
        });
        self.stop(why, &mut last);
        // Only failures are retried, so the last result is one.
        self.guard.close(End::Error);
        last
    }
}
