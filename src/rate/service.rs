//! Admits calls while their limits allow it.

use std::borrow::Cow;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tower::Service;

use crate::context::{Ambient, CallContext, Deadline, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::layer::{CallIfReady, call_if_ready};
use crate::sync::{Lock, ShardedArc, ShardedRef};
use crate::telemetry::{End, Tally};
use crate::time::{self, Instant};

use super::bucket::Bucket;
use super::future::{Admitted, Turn, Wait, WaitingCall};
use super::layer::Shared;
use super::policy::Admission;
use super::remote::{Applicant, Owner};
use super::{Cost, FindKey, NoReport, OneUnit, RateExceeded, Report, ResponseFuture, Unkeyed};

/// Limits the rate of calls, for each key; created by [`RateLayer`](super::RateLayer).
///
/// A clone holds nothing, and no capacity of the inner service.
#[derive(Clone, Debug)]
pub struct RateLimit<S, K = Unkeyed, C = OneUnit, R = NoReport, X = Ambient> /* needs S::Error: StackError (add error::layer() innermost), S: Clone */
{
    pub(super) inner: S,
    pub(super) shared: ShardedArc<Shared>,
    pub(super) key: K,
    pub(super) cost: C,
    pub(super) report: R,
    pub(super) context: X,
}

impl<S, K, C, R, X> RateLimit<S, K, C, R, X> {
    crate::layer::accessors!();
}

impl<S, Req, K, C, R, X> Service<Req> for RateLimit<S, K, C, R, X>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    K: FindKey<Req>,
    C: Cost<Req>,
    R: Report<S::Response> + Clone,
    X: CallContext<Req>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S, Req, R>;

    /// Always ready. `call` polls the inner service once the limits allow the call, so a call that
    /// may have to wait or may be rejected reserves nothing.
    #[inline]
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    #[inline]
    fn call(&mut self, request: Req) -> Self::Future {
        let mut tally = Tally::by(&*self.shared);
        let settings = self.shared.settings.get();
        if !settings.config.enabled {
            let admitted = self.admitted(tally.hand_to(self.shared.hold()), None);
            return self.send(request, Deadline::NEVER, admitted);
        }
        let now = time::now();
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if deadline.has_passed(now) {
            let rejection = tally.reject(Kind::DeadlineExceeded, Executed::No);
            return ResponseFuture::ended(rejection.into());
        }
        let key = self.key.key(&request);
        let bucket = self.shared.buckets.get(key, now);
        let cost = self.cost.cost(&request);
        let remote = self.shared.remote.as_ref();
        if let Some(remote) = remote.filter(|_| settings.limits.needs_state(cost)) {
            let applicant = Applicant {
                shared: self.shared.hold(),
                remote: Arc::clone(remote),
                limits: settings.limits,
                owner: Owner::of(key, self.shared.buckets.is_without_room(&bucket)),
                bucket: Arc::clone(&bucket),
                cost,
                deadline,
            };
            let wait = Wait::Store(Lock::new(Box::pin(applicant.apply())));
            let admitted = self.admitted(tally.hand_to(self.shared.hold()), Some(bucket));
            return self.wait(request, wait, now, deadline, admitted);
        }
        let arrival = bucket.nanos(now);
        let ends = deadline.instant().map_or(u64::MAX, |at| bucket.nanos(at));
        let (admission, payment) = bucket.admit(&settings.limits, cost, arrival, ends);
        match admission {
            Admission::At(at) if at <= arrival => {
                let admitted = self.admitted(tally.hand_to(self.shared.hold()), Some(bucket));
                self.send(request, deadline, admitted)
            }
            Admission::At(at) => {
                let wait = Duration::from_nanos(at.saturating_sub(arrival));
                let shared = self.shared.hold();
                let at = time::after(now, wait);
                let turn = Turn::new(Arc::clone(&bucket), Some(payment), shared, at);
                let admitted = self.admitted(tally.hand_to(self.shared.hold()), Some(bucket));
                self.wait(request, Wait::Turn(turn), now, deadline, admitted)
            }
            Admission::Exceeded(wait) => {
                let rejection = tally.reject(Kind::RateLimited, Executed::No);
                let rejection = rejection.with_retry_after(wait);
                ResponseFuture::ended(self.explain(rejection, &bucket, cost).into())
            }
            Admission::NeverPasses => {
                let rejection = tally.reject(Kind::CostTooHigh, Executed::No);
                ResponseFuture::ended(self.explain(rejection, &bucket, cost).into())
            }
        }
    }
}

impl<S: Clone, K, C, R: Clone, X> RateLimit<S, K, C, R, X> {
    fn admitted<Res>(
        &self,
        tally: Tally<Shared, ShardedRef<Shared>>,
        bucket: Option<Cow<'_, Arc<Bucket>>>,
    ) -> Admitted<R>
    where
        R: Report<Res>,
    {
        Admitted {
            tally,
            bucket: bucket.filter(|_| self.report.is_on()).map(Cow::into_owned),
            report: self.report.clone(),
        }
    }

    fn wait<Req>(
        &self,
        request: Req,
        wait: Wait,
        started: Instant,
        deadline: Deadline,
        admitted: Admitted<R>,
    ) -> ResponseFuture<S, Req, R>
    where
        S: Service<Req>,
    {
        ResponseFuture::waiting(WaitingCall {
            inner: self.inner.clone(),
            request,
            wait: Some(Box::new(wait)),
            started,
            deadline,
            admitted,
        })
    }

    /// Adds the exceeded limits to a rejection, if the layer reports them.
    fn explain<Res>(&self, rejection: Rejection, bucket: &Bucket, cost: u32) -> Rejection
    where
        R: Report<Res>,
    {
        if !self.report.is_on() {
            return rejection;
        }
        let exceeded = RateExceeded::new(self.shared.remaining(bucket), cost);
        rejection.with_source(Arc::new(exceeded))
    }

    /// Calls the inner service if it is ready now. Otherwise the response future waits for it.
    fn send<Req>(
        &mut self,
        request: Req,
        deadline: Deadline,
        mut admitted: Admitted<R>,
    ) -> ResponseFuture<S, Req, R>
    where
        S: Service<Req>,
    {
        // For inner layers that read the task's context. A call that waits runs with the same
        // context.
        let _entered = enter_deadline(deadline);
        match call_if_ready(&mut self.inner, request) {
            CallIfReady::Called(inner) => ResponseFuture::running(inner, admitted),
            CallIfReady::Failed(error) => {
                admitted.tally.end(End::Error);
                ResponseFuture::ended(error)
            }
            CallIfReady::NotReady(inner, request) => ResponseFuture::waiting(WaitingCall {
                inner,
                request,
                wait: None,
                started: time::now(),
                deadline,
                admitted,
            }),
        }
    }
}
