//! Decides a call in a dry run. The call passes at once, and is charged only if its limits allow
//! it.

use std::sync::Arc;

use tokio::runtime::Handle;

use crate::context::{Deadline, InScope, TraceContext};
use crate::error::Kind;
use crate::signal::CallerKey;
use crate::telemetry::CallSpan;
use crate::time::Instant;

use super::RateKey;
use super::future::Admitted;
use super::layer::Current;
use super::policy::Decision;
use super::remote::SharedCall;

/// A call that arrives during a dry run.
pub(super) struct DryRunCall {
    pub(super) key: Option<RateKey>,
    pub(super) expects_key: bool,
    pub(super) cost: u32,
    pub(super) deadline: Deadline,
    pub(super) now: Instant,
}

impl DryRunCall {
    /// Updates the limits as an enforcing layer would, but only counts a rejection.
    #[cold]
    pub(super) fn decide(self, settings: &Current, admitted: &mut Admitted) {
        admitted.is_dry_run = true;
        let shared = admitted.call_guard.shared().clone();
        let caller = self.key.map(|key| CallerKey(key.own_hash()));
        shared.dry_run.count_call();
        if self.deadline.has_passed(self.now) {
            return shared
                .dry_run
                .count_rejection(Kind::DeadlineExceeded, caller);
        }
        if self.key.is_none() && self.expects_key {
            shared.buckets.without_key.record(self.now);
        }
        let limits = &settings.limits;
        let (bucket, owner) = shared.buckets.get(self.key, limits, self.now);
        let remote = shared.remote.as_ref();
        if let Some(remote) = remote.filter(|_| limits.needs_state(self.cost)) {
            let shared_call = SharedCall {
                shared: shared.clone(),
                remote: Arc::clone(remote),
                limits: Arc::clone(limits),
                owner,
                bucket: bucket.into_owned(),
                cost: self.cost,
                deadline: self.deadline,
                slot: None,
                is_dry_run: true,
            };
            return ask_in_background(shared_call, caller);
        }
        // A dry run has no `max_wait`, so no call needs a queue slot.
        let arrival = bucket.nanos(self.now);
        let (decision, _) = bucket.admit(limits, self.cost, arrival, u64::MAX, || false);
        match decision {
            Decision::At(_) => admitted.keep_for_refund(&bucket, self.cost),
            Decision::Exceeded(_) => shared.dry_run.count_rejection(Kind::RateLimited, caller),
            Decision::NeverPasses => shared.dry_run.count_rejection(Kind::CostTooHigh, caller),
        }
    }
}

/// Asks the store in a task, so that the call does not wait. If too many requests are in flight,
/// the share of this process decides, as it does for a store that fails.
fn ask_in_background(shared_call: SharedCall, caller: Option<CallerKey>) {
    let shared = shared_call.shared.clone();
    let permit = shared_call.remote.permit_late_request(false);
    let (Some(permit), Ok(runtime)) = (permit, Handle::try_current()) else {
        if !shared_call.passes_by_share() {
            shared.dry_run.count_rejection(Kind::RateLimited, caller);
        }
        return;
    };
    let ask = async move {
        if shared_call.decide().await.is_err() {
            shared.dry_run.count_rejection(Kind::RateLimited, caller);
        }
        drop(permit);
    };
    // Keeps the call's span and trace, so that the logged event identifies the call.
    let trace = TraceContext::current();
    runtime.spawn(CallSpan::take().over(async move {
        match trace {
            Some(trace) => InScope::new(trace, ask).await,
            None => ask.await,
        }
    }));
}
