//! A call's position in the queue, and then its charge. Dropping the reservation ends either.

use std::time::Duration;

use tokio::time::timeout;

use crate::error::{Executed, Kind, Rejection};
use crate::layer::AdmissionGuard;
use crate::sync::ShardedRef;
use crate::telemetry::CallGuard;
use crate::time::{self, Instant};

use super::Tokens;
use super::dimension_state::Charge;
use super::layer::Shared;
use super::policy::{Call, Decision, ResponseInfo};

/// One call's reservation of quota.
pub(super) struct Reservation {
    pub(super) call_guard: CallGuard<Shared, ShardedRef<Shared>>,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// The call holds nothing: it is new or has ended, or the layer is off.
    Empty,
    Queued(Call),
    Charged(Charge),
    Sent(Charge),
}

impl Reservation {
    pub(super) fn new(shared: ShardedRef<Shared>) -> Self {
        Self {
            call_guard: CallGuard::start(shared),
            stage: Stage::Empty,
        }
    }

    /// Charges the call or adds it to the queue, if either is possible.
    pub(super) fn admit(&mut self, mut call: Call, time_left: Duration, now: Instant) -> Decision {
        let decision = self
            .call_guard
            .policy
            .lock()
            .admit(&mut call, time_left, now);
        match decision {
            Decision::Pass(charge) => self.stage = Stage::Charged(charge),
            Decision::Wait(_) => {
                self.stage = Stage::Queued(call);
                self.call_guard.waiting.increment(1.0);
            }
            Decision::Reject(_) => {}
        }
        decision
    }

    /// Waits in the queue until the call is charged, for at most `allowed_wait` after `since`.
    pub(super) async fn wait(
        mut self,
        since: Instant,
        allowed_wait: Duration,
    ) -> Result<Self, Rejection> {
        let Stage::Queued(call) = &mut self.stage else {
            unreachable!("only a call in the queue waits")
        };
        let charged = wait_and_charge(&self.call_guard, call, since, allowed_wait).await;
        let estimate = call.estimate;
        let charge = charged.map_err(|wait| self.reject(estimate, wait))?;
        self.stage = Stage::Charged(charge);
        self.call_guard.waiting.decrement(1.0);
        let waited = time::now().saturating_duration_since(since);
        self.call_guard.wait_time.record(waited);
        Ok(self)
    }

    pub(super) fn reject(&mut self, estimate: Tokens, wait: Duration) -> Rejection {
        let is_queued = matches!(self.stage, Stage::Queued(_));
        let explain = |shared: &Shared| shared.explain_exhausted(estimate, wait, is_queued);
        let rejection = self
            .call_guard
            .reject_with(Kind::QuotaExhausted, Executed::No, explain);
        rejection.with_retry_after(wait)
    }

    /// Ends the call, and records the usage and the report that `read` finds in its response.
    pub(super) fn record_response(&mut self, read: impl FnOnce() -> ResponseInfo) {
        if let Stage::Sent(charge) = self.stage {
            let info = read();
            let now = time::now();
            self.stage = Stage::Empty;
            self.call_guard
                .change(|policy| policy.record_response(&charge, &info, now));
        }
    }
}

impl AdmissionGuard for Reservation {
    type Shared = Shared;

    fn call_guard(&mut self) -> &mut CallGuard<Shared, ShardedRef<Shared>> {
        &mut self.call_guard
    }

    /// A request that was not sent is refunded on drop.
    fn set_sent(&mut self, is_sent: bool) {
        if let Stage::Charged(charge) | Stage::Sent(charge) = self.stage {
            self.stage = if is_sent {
                Stage::Sent(charge)
            } else {
                Stage::Charged(charge)
            };
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        match &self.stage {
            Stage::Empty => {}
            Stage::Queued(call) => {
                self.call_guard
                    .change_and_wake_next(call.queue, |policy| policy.leave_queue(call));
                self.call_guard.waiting.decrement(1.0);
            }
            Stage::Charged(charge) => self.call_guard.change(|policy| policy.refund(charge)),
            Stage::Sent(charge) => {
                let now = time::now();
                self.call_guard.change(|policy| policy.abandon(charge, now));
            }
        }
    }
}

/// Waits for the front of the queue, and then for the quota. The error is the time after which the
/// call could pass.
async fn wait_and_charge(
    shared: &Shared,
    call: &mut Call,
    since: Instant,
    allowed_wait: Duration,
) -> Result<Charge, Duration> {
    let left = |now: Instant| allowed_wait.saturating_sub(now.saturating_duration_since(since));
    loop {
        let (queue, front) = (call.queue, shared.front(call.queue));
        let Ok(_slot) = timeout(left(time::now()), front.slot.acquire()).await else {
            let now = time::now();
            return Err(shared.policy.lock().retry_hint(call, now));
        };
        while call.queue == queue {
            let now = time::now();
            match shared
                .change_and_wake_next(queue, |policy| policy.admit_first(call, left(now), now))
            {
                Decision::Pass(charge) => return Ok(charge),
                Decision::Reject(wait) => return Err(wait),
                Decision::Wait(_) if call.queue != queue => {}
                Decision::Wait(wait) => _ = timeout(wait, front.changed.notified()).await,
            }
        }
    }
}
