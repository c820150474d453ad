//! Sends the first attempt of each call, and reports the call to the counters and the budget.

use std::mem;
use std::task::{Context, Poll};
use std::time::Duration;

use tower::Service;

use crate::classify::{ByError, Classify, Failure, Outcome};
use crate::context::{Ambient, Attempt, CallContext, Deadline, enter_attempt, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::replay::{ByClone, Replay};
use crate::sync::{ShardedArc, ShardedRef};
use crate::telemetry::{End, Metered, Start, Tally};
use crate::time::{self, Instant};

use super::future::Retrier;
use super::layer::Shared;
use super::policy::{ReplaySafety, RetryDecision, RetryState};
use super::{Nested, Receipt, ResponseFuture, Stop};

/// Retries failed calls; created by [`RetryLayer`](super::RetryLayer).
///
/// A clone is ready if a clone of the inner service is.
#[derive(Clone, Debug)]
pub struct Retry<S, K = ByError, R = ByClone, X = Ambient> /* needs S::Error: StackError (add error::layer() innermost), S: Clone, Request: Clone */
{
    inner: S,
    shared: ShardedArc<Shared<S>>,
    classify: K,
    replay: R,
    context: X,
}

impl<S, K, R, X> Retry<S, K, R, X> {
    #[inline]
    pub(super) const fn new(
        inner: S,
        shared: ShardedArc<Shared<S>>,
        classify: K,
        replay: R,
        context: X,
    ) -> Self {
        Self {
            inner,
            shared,
            classify,
            replay,
            context,
        }
    }

    /// Returns the inner service.
    pub const fn get_ref(&self) -> &S {
        &self.inner
    }

    /// Returns the inner service for changes.
    ///
    /// Changes apply to first attempts only. Retries use clones of the service that the layer
    /// wrapped.
    pub const fn get_mut(&mut self) -> &mut S {
        &mut self.inner
    }

    /// Consumes this service and returns the inner one.
    pub fn into_inner(self) -> S {
        self.inner
    }
}

impl<S, Req, K, R, X> Service<Req> for Retry<S, K, R, X>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: Classify<S::Response, S::Error> + Clone,
    R: Replay<Req> + Clone,
    X: CallContext<Req> + Clone,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S, Req, K, R, X>;

    #[inline]
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    #[inline(always)]
    #[expect(
        clippy::inline_always,
        reason = "without inlining, the future of all inner layers is copied once more"
    )]
    fn call(&mut self, mut request: Req) -> Self::Future {
        // This state belongs to the service, so a stack cannot preload it through the handle.
        let config = self.shared.preload().settings().get();
        let (attempts, nested, max_elapsed) = (config.attempts, config.nested, config.max_elapsed);
        let is_enabled = config.enabled;
        drop(config);
        if !is_enabled {
            let tally = Tally::by(self.shared.hold());
            let classify = self.classify.clone();
            return ResponseFuture::forwarded(self.inner.call(request), classify, tally);
        }
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if deadline != Deadline::NEVER && deadline.has_passed(time::now()) {
            let mut tally = Tally::by(&*self.shared);
            return ResponseFuture::rejected(tally.reject(Kind::DeadlineExceeded, Executed::No));
        }
        if nested == Nested::PassThrough && self.context.attempt(&request).is_some_and(can_retry) {
            // Its retries count toward the budget of the outer layer, not of this one.
            let tally = Tally::by(self.shared.hold());
            tally.counters().stopped(Stop::Nested);
            let classify = self.classify.clone();
            return ResponseFuture::forwarded(self.inner.call(request), classify, tally);
        }
        let gives_up_at = match max_elapsed {
            Duration::MAX => None,
            most => time::after(time::now(), most),
        };
        let state = RetryState::new(attempts, deadline, gives_up_at);
        let attempt = state.attempt();
        let guard = RetryGuard::new(&self.shared, state);
        let copy = copy(&request, attempt, &self.replay);
        self.context.mark(&mut request, attempt);
        // For inner layers that read the task's context. Retries run with the same context.
        let _entered = (enter_attempt(attempt), enter_deadline(deadline));
        // Calls the instance that was made ready. Retries use clones of the spare service.
        let sent = self.inner.call(request);
        let retrier = Retrier {
            copy,
            classify: self.classify.clone(),
            replay: self.replay.clone(),
            context: self.context.clone(),
            guard,
        };
        ResponseFuture::called(sent, retrier)
    }
}

/// Copies the request for the next attempt. Returns `None` if `attempt` is the last one, or if the
/// request cannot be copied.
#[inline]
pub(super) fn copy<Req>(request: &Req, attempt: Attempt, replay: &impl Replay<Req>) -> Option<Req> {
    if attempt.is_last() {
        return None;
    }
    replay.copy(request)
}

/// Returns false for an outer layer with a single attempt: it never retries.
fn can_retry(outer: Attempt) -> bool {
    outer.max() > 1
}

/// Reports the end of a call once, to the counters and to the budget. If dropped earlier, the call
/// counts as cancelled.
///
/// # Invariants
/// - A1: each call that entered the budget leaves it once.
/// - A2: each receipt is returned once: refunded if the retry was not sent, settled if it was.
#[derive(Debug)]
pub(super) struct RetryGuard<S> {
    shared: ShardedRef<Shared<S>>,
    start: Start,
    pub(super) state: RetryState,
    budget: BudgetState,
}

impl<S> RetryGuard<S> {
    /// Reports the start of a call. Create the guard before the first attempt is sent, so that a
    /// panic there is counted.
    fn new(shared: &ShardedArc<Shared<S>>, state: RetryState) -> Self {
        let start = shared.calls().start();
        shared.budget.enter();
        Self {
            shared: shared.hold(),
            start,
            state,
            budget: BudgetState::Running(None),
        }
    }

    pub(super) fn shared(&self) -> &Shared<S> {
        &self.shared
    }

    /// Reports the result of the attempt that ran to the budget.
    pub(super) fn settle(&mut self, outcome: Outcome) {
        if let BudgetState::Running(receipt) = self.budget {
            self.budget = BudgetState::Settled;
            self.shared.budget.settle(receipt, outcome);
        }
    }

    /// Decides what follows an attempt that failed at `now`: a retry, or the end of the call.
    pub(super) fn decide(
        &mut self,
        failure: Failure,
        safety: ReplaySafety,
        now: Instant,
    ) -> RetryDecision {
        let config = self.shared.settings().get();
        self.state
            .fail(&config, failure, safety, now, &self.shared.rng)
    }

    /// Asks the budget for a retry. Returns whether it is allowed.
    #[must_use]
    pub(super) fn withdraw(&mut self, now: Instant, failure: Failure) -> bool {
        let receipt = self.shared.budget.withdraw(now, Some(failure));
        if let Some(receipt) = receipt {
            self.budget = BudgetState::Granted(receipt);
        }
        self.shared.counters().asked(receipt.is_some(), now);
        receipt.is_some()
    }

    /// Counts the retry as sent.
    pub(super) fn send(&mut self) {
        if let BudgetState::Granted(receipt) = self.budget {
            self.budget = BudgetState::Running(Some(receipt));
            self.shared.counters().sent();
        }
    }

    /// Counts why the call is not retried.
    pub(super) fn stop(&self, why: Stop) {
        self.shared.counters().stopped(why);
    }

    /// Ends the call with a rejection.
    pub(super) fn reject(&mut self, kind: Kind, executed: Executed) -> Rejection {
        self.close(End::Rejected(kind));
        self.shared.calls().rejection(kind, executed)
    }

    /// Ends the call. Only the first end counts.
    pub(super) fn close(&mut self, end: End) {
        let budget_state = mem::replace(&mut self.budget, BudgetState::Closed);
        if let BudgetState::Closed = budget_state {
            return;
        }
        self.shared.calls().finish(self.start, end);
        let budget = &self.shared.budget;
        match budget_state {
            // The attempt was dropped while it ran.
            BudgetState::Running(receipt) => budget.settle(receipt, Outcome::Ignored),
            BudgetState::Granted(receipt) => budget.refund(receipt),
            BudgetState::Settled | BudgetState::Closed => {}
        }
        budget.leave();
    }
}

impl<S> Drop for RetryGuard<S> {
    fn drop(&mut self) {
        self.close(End::Cancelled);
    }
}

/// The state of a call in its budget.
#[derive(Clone, Copy, Debug)]
enum BudgetState {
    /// An attempt is running. A retry has the receipt with which the budget allowed it.
    Running(Option<Receipt>),
    /// An attempt has ended, and the budget has not allowed another one.
    Settled,
    /// The budget has allowed a retry, which is not sent yet.
    Granted(Receipt),
    /// The call has ended.
    Closed,
}
