//! The response future: the first attempt of a call, and its hedge.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::Service;

use crate::classify::{Classify, Outcome};
use crate::context::enter_deadline;
use crate::error::{Kind, Rejection, StackError, boxed_rejection};
use crate::replay::Replay;
use crate::signal::{DropCause, TriedEndpoints};
use crate::time::{self, Instant, Timer};

use super::policy::{is_final, rank};
use super::service::{HedgeGuard, Plan};

/// The response future of a [`Hedge`](super::Hedge).
///
/// # Cancel safety
/// Can be dropped at any time. This drops both attempts, and counts the call as cancelled.
#[pin_project]
pub struct ResponseFuture<S: Service<Req>, Req, K, R> {
    /// `None` once the first attempt has ended.
    #[pin]
    first: Option<S::Future>,
    #[pin]
    timer: Timer,
    /// `None` if the call is not hedged, and once the hedge is sent.
    plan: Option<Plan<S, Req>>,
    /// Boxed: few calls have a hedge, and it would double the size of every future.
    hedge: Option<Pin<Box<S::Future>>>,
    /// The result of an attempt that failed while the other one was running.
    failed: Option<Box<Ended<S::Response, S::Error>>>,
    /// The start of the first attempt, until its duration is recorded.
    began: Option<Instant>,
    /// The endpoints that this call has tried. Used only if no outer retry layer tracks them.
    tried: TriedEndpoints,
    classify: K,
    replay: R,
    /// Last, so that the attempts are dropped before the call is counted.
    guard: HedgeGuard<S>,
}

/// An attempt that has ended.
struct Ended<T, E> {
    result: Result<T, E>,
    outcome: Outcome,
}

impl<S: Service<Req>, Req, K, R> ResponseFuture<S, Req, K, R> {
    pub(super) fn new(
        first: S::Future,
        began: Option<Instant>,
        plan: Option<Plan<S, Req>>,
        classify: K,
        replay: R,
        guard: HedgeGuard<S>,
    ) -> Self {
        Self {
            first: Some(first),
            timer: Timer::unarmed(),
            plan,
            hedge: None,
            failed: None,
            began,
            tried: TriedEndpoints::default(),
            classify,
            replay,
            guard,
        }
    }
}

impl<S, Req, K, R> Future for ResponseFuture<S, Req, K, R>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error>,
    R: Replay<Req>,
{
    type Output = Result<S::Response, S::Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if TriedEndpoints::current().is_some() {
            return self.poll_call(cx);
        }
        let mut tried = self.tried;
        let entered = tried.enter();
        let polled = self.as_mut().poll_call(cx);
        drop(entered);
        *self.project().tried = tried;
        polled
    }
}

impl<S, Req, K, R> ResponseFuture<S, Req, K, R>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error>,
    R: Replay<Req>,
{
    fn poll_call(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<S::Response, S::Error>> {
        loop {
            let ended = match self.as_mut().poll_first(cx) {
                Poll::Ready(ended) => ended,
                Poll::Pending => ready!(self.as_mut().poll_hedge(cx)),
            };
            let mut this = self.as_mut().project();
            if !ended.timed_out() {
                this.guard.record_failure(ended.outcome);
            }
            let is_final = is_final(ended.outcome);
            if this.first.is_some() || this.hedge.is_some() {
                if !is_final {
                    TriedEndpoints::change(TriedEndpoints::avoid_latest);
                    *this.failed = Some(Box::new(ended));
                    continue;
                }
                // Records the loser's duration too. Otherwise only fast calls would count, and the
                // delay would keep falling.
                this.guard.record(this.began.take());
                let _superseded = DropCause::Superseded.enter();
                this.first.set(None);
                *this.hedge = None;
            }
            let Ended {
                mut result,
                outcome,
            } = match this.failed.take() {
                Some(failed) if !is_final && failed.outranks(&ended) => *failed,
                _ => ended,
            };
            let end = this
                .guard
                .calls()
                .end_of(&mut result, outcome, this.classify);
            this.guard.close(end);
            return Poll::Ready(result);
        }
    }

    /// Polls the first attempt. Once it has ended, this returns `Pending`, and the hedge wakes the
    /// task.
    fn poll_first(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Ended<S::Response, S::Error>> {
        let mut this = self.project();
        let Some(first) = this.first.as_mut().as_pin_mut() else {
            assert!(this.hedge.is_some(), "polled after ready");
            return Poll::Pending;
        };
        let ended = Ended::new(ready!(first.poll(cx)), this.classify);
        this.first.set(None);
        this.timer.set(Timer::unarmed());
        *this.plan = None;
        // Quick failures do not count, because they would shorten the delay.
        let counts = ended.timed_out() || ended.outcome == Outcome::Success;
        this.guard.record(this.began.take().filter(|_| counts));
        this.guard.record_first_outcome(ended.outcome);
        Poll::Ready(ended)
    }

    /// Sends the hedge when it is due, and polls it. Without a hedge, this returns `Pending`, and
    /// the first attempt wakes the task.
    fn poll_hedge(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Ended<S::Response, S::Error>> {
        ready!(self.as_mut().poll_send(cx));
        let this = self.project();
        let Some(hedge) = this.hedge else {
            return Poll::Pending;
        };
        let ended = Ended::new(ready!(hedge.as_mut().poll(cx)), this.classify);
        *this.hedge = None;
        this.guard.record_hedge_outcome(ended.outcome);
        Poll::Ready(ended)
    }

    /// Returns `Ready` once the hedge is sent, or if there will be none.
    fn poll_send(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        let Some(plan) = this.plan else {
            return Poll::Ready(());
        };
        if !this.timer.is_armed() {
            this.timer.as_mut().arm(Some(plan.at));
        }
        ready!(this.timer.poll_fired(cx));
        let spare = || Box::new(this.guard.clone_spare_service());
        let service = plan.service.get_or_insert_with(spare);
        let is_ready = ready!(service.poll_ready(cx)).is_ok();
        let now = time::now();
        let sends = is_ready
            && plan.has_time(now)
            && this.replay.is_intact(&plan.copy)
            && this.guard.withdraw(now);
        if let Some(plan) = this.plan.take().filter(|_| sends) {
            let began = this.began.unwrap_or(now);
            this.guard.log_hedge(now.saturating_duration_since(began));
            // Restores the caller's deadline, because this future may be polled outside its scope.
            let _deadline = enter_deadline(plan.deadline);
            TriedEndpoints::change(TriedEndpoints::avoid_latest);
            let send = |mut service: Box<S>| Box::pin(service.call(plan.copy));
            *this.hedge = plan.service.map(send);
        }
        Poll::Ready(())
    }
}

impl<T, E: StackError> Ended<T, E> {
    fn new(result: Result<T, E>, classify: &impl Classify<T, E>) -> Self {
        let outcome = classify.classify(result.as_ref());
        Self { result, outcome }
    }

    fn rejection(&self) -> Option<&Rejection> {
        let error = self.result.as_ref().err()?;
        error.rejection().or_else(|| boxed_rejection(error))
    }

    fn timed_out(&self) -> bool {
        self.rejection().map(Rejection::kind) == Some(Kind::Timeout)
    }

    fn outranks(&self, other: &Self) -> bool {
        let of = |ended: &Self| rank(ended.outcome, ended.rejection().map(Rejection::executed));
        of(self) > of(other)
    }
}

impl<S: Service<Req>, Req, K, R> fmt::Debug for ResponseFuture<S, Req, K, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseFuture").finish_non_exhaustive()
    }
}
