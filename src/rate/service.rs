//! Admits calls while their limits allow it.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tower::Service;

use crate::context::{Ambient, CallContext, CallerKey, Deadline, Entered};
use crate::error::{Executed, Kind, StackError};
use crate::layer::Admission;
use crate::sync::ShardedArc;
use crate::telemetry::Tally;
use crate::time;

use super::future::{Admitted, Turn};
use super::layer::Shared;
use super::policy::Decision;
use super::remote::{Applicant, Owner};
use super::{Cost, FindKey, NoReport, OneUnit, Report, ResponseFuture, Unkeyed};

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
            tally: Tally::by(shared.hold()),
            bucket: None,
        };
        let settings = shared.settings.get();
        if !settings.config.enabled {
            return Admission::now(&mut self.inner, request, Deadline::NEVER, admitted);
        }
        let now = time::now();
        let deadline = self.context.deadline(&request).unwrap_or(Deadline::NEVER);
        if deadline.has_passed(now) {
            let tally = &mut admitted.tally;
            return Admission::rejected(tally.reject(Kind::DeadlineExceeded, Executed::No));
        }
        let key = self.key.key(&request);
        // The key of the outermost limit names the caller.
        let caller = CallerKey::current().or(key.map(|key| CallerKey(key.own())));
        let _caller = caller.map(Entered::new);
        let bucket = shared.buckets.get(key, now);
        let cost = self.cost.cost(&request);
        let remote = shared.remote.as_ref();
        if let Some(remote) = remote.filter(|_| settings.limits.needs_state(cost)) {
            let applicant = Applicant {
                shared: shared.hold(),
                remote: Arc::clone(remote),
                limits: settings.limits,
                owner: Owner::of(key, shared.buckets.is_without_room(&bucket)),
                bucket: Arc::clone(&bucket),
                cost,
                deadline,
            };
            admitted.bucket = self.report.is_on().then(|| bucket.into_owned());
            let turn = admitted.ask(applicant);
            return Admission::later(self.inner.clone(), request, now, deadline, turn);
        }
        let arrival = bucket.nanos(now);
        let ends = deadline.instant().map_or(u64::MAX, |at| bucket.nanos(at));
        let (decision, payment) = bucket.admit(&settings.limits, cost, arrival, ends);
        let turn = match decision {
            Decision::At(at) if at > arrival => {
                let at = time::after(now, Duration::from_nanos(at.saturating_sub(arrival)));
                Some(Turn::new(
                    Arc::clone(&bucket),
                    Some(payment),
                    shared.hold(),
                    at,
                ))
            }
            _ => None,
        };
        admitted.bucket = self.report.is_on().then(|| bucket.into_owned());
        match (decision, turn) {
            (Decision::At(_), None) => Admission::now(&mut self.inner, request, deadline, admitted),
            (Decision::At(_), Some(turn)) => Admission::later(
                self.inner.clone(),
                request,
                now,
                deadline,
                admitted.wait(turn),
            ),
            (Decision::Exceeded(wait), _) => Admission::rejected(
                admitted
                    .reject(Kind::RateLimited, cost)
                    .with_retry_after(wait),
            ),
            (Decision::NeverPasses, _) => {
                Admission::rejected(admitted.reject(Kind::CostTooHigh, cost))
            }
        }
    }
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
