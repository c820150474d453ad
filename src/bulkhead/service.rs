//! Admits calls while permits are free.

use std::task::{Context, Poll, Waker};

use tower::Service;

use crate::classify::{ByError, Classify};
use crate::context::{Ambient, CallContext, Deadline, enter_deadline};
use crate::error::{Executed, Kind, StackError};
use crate::layer::{CallIfReady, call_if_ready};
use crate::sync::{ShardedArc, ShardedRef};
use crate::telemetry::{End, Tally};
use crate::time;

use super::ResponseFuture;
use super::adaptive::Measurement;
use super::future::WaitingCall;
use super::layer::Shared;
use super::policy::Wait;
use super::semaphore::{AcquireResult, Arrival};
use super::waiters::Ticket;

/// Limits the number of concurrent and of waiting calls; created by
/// [`BulkheadLayer`](super::BulkheadLayer).
///
/// A clone holds nothing: no permit, and no capacity of the inner service.
#[derive(Clone, Debug)]
pub struct Bulkhead<S, H = UntilResponse, X = Ambient, K = ByError> /* needs S::Error: StackError (add error::layer() innermost), S: Clone */
{
    pub(super) inner: S,
    pub(super) shared: ShardedArc<Shared>,
    pub(super) hold: H,
    pub(super) context: X,
    pub(super) classify: K,
}

impl<S, H, X, K> Bulkhead<S, H, X, K> {
    crate::layer::accessors!();
}

impl<S, Req, H, X, K> Service<Req> for Bulkhead<S, H, X, K>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    H: Hold<S::Response> + Clone,
    X: CallContext<Req>,
    K: Classify<S::Response, S::Error> + Clone,
{
    type Response = H::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S, Req, H, K>;

    /// Always ready. `call` polls the inner service once the call has its permit, so a call that
    /// may have to wait or may be rejected reserves nothing.
    #[inline]
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    #[inline]
    fn call(&mut self, request: Req) -> Self::Future {
        let mut tally = Tally::by(&*self.shared);
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if deadline != Deadline::NEVER
            && deadline.has_passed(time::now())
            && self.shared.semaphore.is_enabled()
        {
            let rejection = tally.reject(Kind::DeadlineExceeded, Executed::No);
            return ResponseFuture::ended(rejection.into(), self.rules());
        }
        let arrival = || Arrival {
            now: time::now(),
            priority: self.context.priority(&request).unwrap_or_default(),
        };
        let (semaphore, adaptive) = (&self.shared.semaphore, &self.shared.adaptive);
        match semaphore.acquire(arrival) {
            AcquireResult::Permit => {
                let permit = Permit::new(tally.hand_to(self.shared.hold()));
                self.admit(request, deadline, permit)
            }
            AcquireResult::Queued(ticket, settings) => {
                let held = QueuePlace::new(ticket, tally.hand_to(self.shared.hold()));
                adaptive.widen_if_stalled(semaphore);
                let waiting = WaitingCall {
                    inner: self.inner.clone(),
                    request,
                    wait: Wait::for_permit(time::now(), deadline, settings),
                    held,
                };
                ResponseFuture::queued(waiting, self.rules())
            }
            AcquireResult::Full { retry_hint } => {
                adaptive.widen_if_stalled(semaphore);
                let rejection = tally.reject(Kind::BulkheadFull, Executed::No);
                ResponseFuture::ended(rejection.with_retry_after(retry_hint).into(), self.rules())
            }
        }
    }
}

impl<S: Clone, H: Clone, X, K: Clone> Bulkhead<S, H, X, K> {
    fn rules(&self) -> (H, K) {
        (self.hold.clone(), self.classify.clone())
    }

    /// Calls the inner service if it is ready now. Otherwise the response future waits for it.
    fn admit<Req>(
        &mut self,
        request: Req,
        deadline: Deadline,
        mut permit: Permit,
    ) -> ResponseFuture<S, Req, H, K>
    where
        S: Service<Req>,
    {
        let (rules, measurement) = (self.rules(), permit.measure());
        // For inner layers that read the task's context. A call that waits runs with the same
        // context.
        let _entered = enter_deadline(deadline);
        match call_if_ready(&mut self.inner, request) {
            CallIfReady::Called(inner) => {
                ResponseFuture::running(inner, permit, measurement, rules)
            }
            CallIfReady::Failed(error) => {
                permit.tally.end(End::Error);
                ResponseFuture::ended(error, rules)
            }
            CallIfReady::NotReady(inner, request) => {
                let is_on = self.shared.semaphore.is_enabled();
                let deadline = if is_on { deadline } else { Deadline::NEVER };
                let waiting = WaitingCall {
                    inner,
                    request,
                    wait: Wait::for_inner(time::now(), deadline),
                    held: permit,
                };
                ResponseFuture::admitted(waiting, measurement, rules)
            }
        }
    }
}

/// The permit of one call in flight. It is released on drop.
#[derive(Debug)]
pub struct Permit {
    pub(super) tally: Tally<Shared, ShardedRef<Shared>>,
}

impl Permit {
    /// Creates the permit of a call that the semaphore has admitted.
    #[inline]
    fn new(tally: Tally<Shared, ShardedRef<Shared>>) -> Self {
        let permit = Self { tally };
        permit.tally.in_flight.increment(1.0);
        permit
    }

    #[inline]
    pub(super) fn measure(&self) -> Option<Measurement> {
        Measurement::start(self.tally.shared())
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        self.tally.semaphore.release();
        self.tally.in_flight.decrement(1.0);
    }
}

/// Decides when a call releases its permit after a response.
///
/// A call that fails, is rejected, panics or is dropped releases its permit immediately.
pub trait Hold<Res> {
    /// The response that the caller gets.
    type Response;

    /// Called when the inner service has responded. Keep `permit` as long as the response needs it.
    fn hold(&self, response: Res, permit: Permit) -> Self::Response;
}

/// The default: releases the permit when the inner service has responded.
#[derive(Clone, Copy, Debug, Default)]
pub struct UntilResponse;

impl<Res> Hold<Res> for UntilResponse {
    type Response = Res;

    fn hold(&self, response: Res, permit: Permit) -> Res {
        drop(permit);
        response
    }
}

/// A place in the queue. It is released on drop.
#[derive(Debug)]
pub(super) struct QueuePlace {
    ticket: Option<Ticket>,
    pub(super) tally: Tally<Shared, ShardedRef<Shared>>,
}

impl QueuePlace {
    fn new(ticket: Ticket, tally: Tally<Shared, ShardedRef<Shared>>) -> Self {
        let ticket = Some(ticket);
        let place = Self { ticket, tally };
        place.tally.waiting.increment(1.0);
        place
    }

    /// Returns the permit once it is granted; the permit then also counts the call. Before that,
    /// registers `waker`, which is woken when the permit is granted.
    pub(super) fn take_permit(&mut self, waker: &Waker) -> Option<Permit> {
        let ticket = self.ticket.as_ref()?;
        if !self.tally.semaphore.take_grant(ticket, waker) {
            return None;
        }
        self.ticket = None;
        let permit = Permit::new(self.tally.hand_on());
        self.tally.waiting.decrement(1.0);
        Some(permit)
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.tally.semaphore.leave(ticket);
            self.tally.waiting.decrement(1.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permit_can_move_between_threads() {
        fn anywhere<T: Send + Sync + std::fmt::Debug + 'static>() {}
        anywhere::<Permit>();
    }

    #[test]
    fn permit_fits_in_two_words() {
        assert_eq!(size_of::<Option<Permit>>(), 2 * size_of::<usize>());
    }
}
