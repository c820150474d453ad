//! Admits calls while their limits allow it.

use std::sync::Arc;
use std::task::{Context, Poll};

use tower::Service;

use crate::context::{Ambient, CallContext, Deadline};
use crate::error::{Executed, Kind, StackError};
use crate::layer::Admission;
use crate::signal::{Caller, CallerKey};
use crate::sync::ShardedArc;
use crate::telemetry::CallGuard;
use crate::thread_local::Entered;
use crate::time;

use super::dry_run::DryRunCall;
use super::future::{Admitted, QueueSlot};
use super::layer::Shared;
use super::remote::SharedCall;
use super::{Cost, FindKey, NoReport, OneUnit, RateKey, Report, ResponseFuture, Unkeyed};

/// Limits the rate of calls, for each key; created by [`RateLayer`](super::RateLayer).
///
/// A clone reserves no units, and no capacity of the inner service.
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

    #[inline]
    fn admit<Req>(&mut self, request: Req) -> Admission<S, Req, Admitted>
    where
        S: Service<Req, Error: StackError> + Clone,
        K: FindKey<Req>,
        C: Cost<Req>,
        R: Report<S::Response>,
        X: CallContext<Req>,
    {
        let shared = &self.shared;
        let mut admitted = Admitted {
            call_guard: CallGuard::start(shared.hold()),
            bucket: None,
            refund: 0,
            is_dry_run: false,
        };
        let settings = shared.settings.get();
        if !settings.config.enabled {
            return Admission::call_now(&mut self.inner, request, Deadline::NEVER, admitted);
        }
        let now = time::now();
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if settings.config.trial {
            let call = DryRunCall {
                key: self.key.key(&request),
                expects_key: self.key.expects_key(),
                cost: self.cost.cost(&request),
                deadline,
                now,
            };
            let _caller = enter_caller(call.key, true);
            call.decide(&settings, &mut admitted);
            return Admission::call_now(&mut self.inner, request, Deadline::NEVER, admitted);
        }
        if deadline.has_passed(now) {
            let call_guard = &mut admitted.call_guard;
            return Admission::rejected(call_guard.reject(Kind::DeadlineExceeded, Executed::No));
        }
        let key = self.key.key(&request);
        let _caller = enter_caller(key, false);
        if key.is_none() && self.key.expects_key() {
            shared.buckets.without_key.record(now);
        }
        let (config, limits) = (&settings.config, &settings.limits);
        let (bucket, owner) = shared.buckets.get(key, limits, now);
        let cost = self.cost.cost(&request);
        admitted.bucket = self.report.is_on().then(|| Arc::clone(&bucket));
        let remote = shared.remote.as_ref();
        if let Some(remote) = remote.filter(|_| limits.needs_state(cost)) {
            let queue = (!config.max_wait.is_zero()).then_some(config.queue);
            let shared_call = SharedCall {
                shared: shared.hold(),
                remote: Arc::clone(remote),
                limits: Arc::clone(limits),
                is_dry_run: false,
                owner,
                bucket: bucket.into_owned(),
                cost,
                deadline,
                slot: queue.and_then(|queue| QueueSlot::take(admitted.call_guard.shared(), queue)),
            };
            let turn = admitted.ask_store(shared_call);
            return Admission::after_permit(self.inner.clone(), request, now, deadline, turn);
        }
        match admitted.charge(&settings, &bucket, cost, now, deadline) {
            Ok(None) => Admission::call_now(&mut self.inner, request, deadline, admitted),
            Ok(Some(turn)) => {
                let turn = admitted.wait(turn);
                Admission::after_permit(self.inner.clone(), request, now, deadline, turn)
            }
            Err(rejection) => Admission::rejected(rejection),
        }
    }
}

/// Sets the caller's key for the next bulkhead. The key of the outermost limit applies, but an
/// enforced limit takes precedence over one in a dry run.
#[inline]
fn enter_caller(key: Option<RateKey>, is_dry_run: bool) -> Option<Entered<Caller>> {
    let own = key.map(|key| Caller {
        key: CallerKey(key.own_hash()),
        is_dry_run,
    });
    let caller = match Caller::current() {
        Some(outer) if outer.is_dry_run && !is_dry_run => own.or(Some(outer)),
        outer => outer.or(own),
    };
    caller.map(Entered::new)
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
        ResponseFuture {
            report: self.report.clone(),
            call: self.admit(request),
        }
    }
}
