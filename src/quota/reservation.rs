//! A call's position in the queue, and then its charge. Dropping the reservation ends either.

use std::time::Duration;

use tokio::time::timeout;

use crate::error::{Executed, Kind, Rejection};
use crate::layer::Claim;
use crate::sync::ShardedRef;
use crate::telemetry::Tally;
use crate::time::{self, Instant, runtime};

use super::layer::Shared;
use super::meter::Charge;
use super::policy::{Call, Decision, Reply};

/// One call's reservation of quota.
pub(super) struct Reservation {
    pub(super) tally: Tally<Shared, ShardedRef<Shared>>,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// The call holds nothing: it is new or has ended, or the layer is off.
    Empty,
    Queued(Call),
    Paid(Charge),
    Sent(Charge),
}

impl Reservation {
    pub(super) fn new(shared: ShardedRef<Shared>) -> Self {
        Self {
            tally: Tally::by(shared),
            stage: Stage::Empty,
        }
    }

    /// Charges the call or adds it to the queue, if either is possible.
    pub(super) fn admit(&mut self, mut call: Call, time_left: Duration, now: Instant) -> Decision {
        let decision = self.tally.policy.lock().admit(&mut call, time_left, now);
        match decision {
            Decision::Pass(charge) => self.stage = Stage::Paid(charge),
            Decision::Wait(_) => {
                self.stage = Stage::Queued(call);
                self.tally.waiting.increment(1.0);
            }
            Decision::Reject(_) => {}
        }
        decision
    }

    /// Waits in the queue until the call is charged, for at most `patience` after `since`.
    pub(super) async fn wait(
        mut self,
        since: Instant,
        patience: Duration,
    ) -> Result<Self, Rejection> {
        let Stage::Queued(call) = &mut self.stage else {
            unreachable!("only a call in the queue waits")
        };
        let paid = pay_in_turn(&self.tally, call, since, patience).await;
        let charge = paid.map_err(|wait| self.reject(wait))?;
        self.stage = Stage::Paid(charge);
        self.tally.waiting.decrement(1.0);
        let waited = time::now().saturating_duration_since(since);
        self.tally.wait_time.record(waited);
        Ok(self)
    }

    pub(super) fn reject(&mut self, wait: Duration) -> Rejection {
        let rejection = self.tally.reject(Kind::QuotaExhausted, Executed::No);
        rejection.with_retry_after(wait)
    }

    /// Ends the call, and records the usage and the report that `read` finds in its response.
    pub(super) fn settle(&mut self, read: impl FnOnce() -> Reply) {
        if let Stage::Sent(charge) = self.stage {
            let reply = read();
            let now = time::now();
            self.stage = Stage::Empty;
            self.tally
                .change(|policy| policy.settle(&charge, &reply, now));
        }
    }
}

impl Claim for Reservation {
    const LAYER: &'static str = "quota";

    type Shared = Shared;

    fn tally(&mut self) -> &mut Tally<Shared, ShardedRef<Shared>> {
        &mut self.tally
    }

    /// A request that was not sent is refunded on drop.
    fn set_sent(&mut self, is_sent: bool) {
        if let Stage::Paid(charge) | Stage::Sent(charge) = self.stage {
            self.stage = if is_sent {
                Stage::Sent(charge)
            } else {
                Stage::Paid(charge)
            };
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        match &self.stage {
            Stage::Empty => {}
            Stage::Queued(call) => {
                self.tally
                    .in_queue(call.queue, |policy| policy.leave_queue(call));
                self.tally.waiting.decrement(1.0);
            }
            Stage::Paid(charge) => self.tally.change(|policy| policy.refund(charge)),
            Stage::Sent(charge) => {
                let now = time::now();
                self.tally.change(|policy| policy.abandon(charge, now));
            }
        }
    }
}

/// Waits for the front of the queue, and then for the quota. The error is the time after which the
/// call could pass.
async fn pay_in_turn(
    shared: &Shared,
    call: &mut Call,
    since: Instant,
    patience: Duration,
) -> Result<Charge, Duration> {
    runtime::needed_by("quota");
    let left = |now: Instant| patience.saturating_sub(now.saturating_duration_since(since));
    loop {
        let (queue, front) = (call.queue, shared.front(call.queue));
        let Ok(_place) = timeout(left(time::now()), front.place.acquire()).await else {
            let now = time::now();
            return Err(shared.policy.lock().retry_hint(call, now));
        };
        while call.queue == queue {
            let now = time::now();
            match shared.in_queue(queue, |policy| policy.admit_first(call, left(now), now)) {
                Decision::Pass(charge) => return Ok(charge),
                Decision::Reject(wait) => return Err(wait),
                Decision::Wait(_) if call.queue != queue => {}
                Decision::Wait(wait) => _ = timeout(wait, front.changed.notified()).await,
            }
        }
    }
}
