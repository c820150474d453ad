//! Admits calls while permits are free.

use std::sync::Arc;
use std::task::{Context, Poll};

use tower::Service;

use crate::classify::{ByError, Classify};
use crate::context::{Ambient, CallContext, CallerKey, Deadline};
use crate::error::{Executed, Kind, StackError};
use crate::layer::Admission;
use crate::sync::ShardedArc;
use crate::telemetry::Tally;
use crate::time;

use super::layer::Shared;
use super::lease::Lease;
use super::permit::{Admitted, Permit, QueuePlace};
use super::policy::Wait;
use super::semaphore::{AcquireResult, Arrival};
use super::shedder::Call;
use super::{Hold, ResponseFuture, SharedPermit, UntilResponse};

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
    pub(super) attaches: bool,
}

impl<S, H, X, K> Bulkhead<S, H, X, K> {
    crate::layer::accessors!();

    #[inline]
    fn admit<Req>(&mut self, mut request: Req) -> Admission<S, Req, Admitted>
    where
        S: Service<Req, Error: StackError> + Clone,
        X: CallContext<Req>,
    {
        let _deadline = self.shared.stack_deadline.enter();
        let mut tally = Tally::by(&*self.shared);
        let (semaphore, adaptive) = (&self.shared.semaphore, &self.shared.adaptive);
        let key = CallerKey::take();
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if deadline != Deadline::NEVER && deadline.has_passed(time::now()) && semaphore.is_enabled()
        {
            return Admission::rejected(tally.reject(Kind::DeadlineExceeded, Executed::No));
        }
        let priority = || self.context.priority(&request).unwrap_or_default();
        let shedder = &self.shared.shedder;
        if key.is_some() || shedder.is_active() {
            let call = Call {
                deadline,
                key,
                priority,
            };
            if let Err((shed, retry_hint)) = shedder.check(&call, semaphore, self.shared.scope()) {
                adaptive.widen_if_stalled(semaphore);
                let rejection = tally
                    .reject(shed.kind(), Executed::No)
                    .message(shed.message());
                return Admission::rejected(rejection.with_retry_after(retry_hint));
            }
        }
        let lease = (key.is_some() || self.attaches).then(|| Lease::new(self.shared.hold(), key));
        if let Some(lease) = lease.as_ref().filter(|_| self.attaches) {
            (self.context).attach_value(&mut request, SharedPermit(Arc::clone(lease)));
        }
        let arrival = || Arrival {
            now: time::now(),
            priority: self.context.priority(&request).unwrap_or_default(),
        };
        let method = || self.context.route_parts(&request)[2];
        let may_upload =
            adaptive.is_on() && shedder.is_server() && !matches!(method(), "GET" | "HEAD");
        let admitted = move |permit| Admitted::new(permit, deadline, may_upload);
        match semaphore.acquire(arrival) {
            AcquireResult::Permit => {
                let permit = Permit::new(tally.hand_to(self.shared.hold()), lease);
                Admission::now(&mut self.inner, request, deadline, admitted(permit))
            }
            AcquireResult::Queued(ticket, settings) => {
                let place = QueuePlace::new(ticket, tally.hand_to(self.shared.hold()), lease);
                adaptive.widen_if_stalled(semaphore);
                let now = time::now();
                let wait = Wait::for_permit(now, deadline, settings);
                let turn = async move { place.wait(wait).await.map(admitted) };
                Admission::later(self.inner.clone(), request, now, deadline, turn)
            }
            AcquireResult::Full { retry_hint } => {
                adaptive.widen_if_stalled(semaphore);
                let rejection = tally.reject(Kind::BulkheadFull, Executed::No);
                Admission::rejected(rejection.with_retry_after(retry_hint))
            }
        }
    }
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
        ResponseFuture {
            hold: self.hold.clone(),
            classify: self.classify.clone(),
            call: self.admit(request),
        }
    }
}
