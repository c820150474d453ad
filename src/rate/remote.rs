//! Asks the store of a shared limit, and falls back to this process's share while the store fails.
//!
//! Each response of the store updates the key's local bucket. So the local share continues where
//! the store stopped. The calls that the share admits are reported with the key's next request. A
//! share is far tighter than the limit, so it rejects calls only after the store's grace period.
//!
//! A late request continues in the background after the share has decided its call, and the store
//! may decide otherwise. If the store rejects an admitted call, that call is reported later. If the
//! store charges a rejected call, its units become credit for the next calls.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Handle;

use crate::context::Deadline;
use crate::sync::ShardedRef;
use crate::telemetry::{Causes, Metered as _};
use crate::time::{self, Instant, Timer};

use super::bucket::Bucket;
use super::buckets::Owner;
use super::future::{QueueSlot, Turn};
use super::health::{GRACE_PERIOD, Remote};
use super::layer::Shared;
use super::ledger::{Call, Ledger};
use super::policy::{Arrivals, Decision, Limits, Payment};
use super::store::{StoreFuture, StoreResponse};

/// A call that needs a decision from a shared limit.
pub(super) struct SharedCall {
    pub(super) shared: ShardedRef<Shared>,
    pub(super) remote: Arc<Remote>,
    pub(super) limits: Arc<Limits>,
    pub(super) bucket: Arc<Bucket>,
    pub(super) owner: Owner,
    pub(super) cost: u32,
    pub(super) deadline: Deadline,
    /// `None` if the call may not wait for its turn.
    pub(super) slot: Option<QueueSlot>,
    /// True if the call arrived during a dry run, which may end before the store responds.
    pub(super) is_dry_run: bool,
}

/// A call that has exceeded a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exceeded {
    pub(super) retry_after: Duration,
    /// The units that the call needed of each limit.
    pub(super) cost: u32,
    /// The time until the call's deadline.
    pub(super) time_left: Duration,
    /// True if this process's share has decided, instead of the store.
    pub(super) is_by_share: bool,
}

/// The turn of a call, or `None` if it may pass now.
pub(super) type SharedDecision = Result<Option<Turn>, Exceeded>;

/// The decision of this process's share: the call's wait and its charge.
type LocalDecision = Result<(Duration, Payment), Exceeded>;

/// A request to the store that is in flight.
struct Request {
    response: StoreFuture,
    sent_at: Instant,
    /// `None` for a probe.
    call: Option<Call>,
    max_wait: Duration,
}

impl SharedCall {
    pub(super) async fn decide(mut self) -> SharedDecision {
        let (wait, payment) = match self.ask_store().await {
            Ok(wait) => (wait?, None),
            Err(local) => {
                self.remote.local_calls.increment(1);
                local.map(|(wait, payment)| (wait, Some(payment)))?
            }
        };
        let slot = self.slot.take().filter(|_| !wait.is_zero());
        Ok(slot.map(|slot| Turn::new(self.bucket, payment, slot, time::after(time::now(), wait))))
    }

    /// Decides the call without the store.
    pub(super) fn passes_by_share(&self) -> bool {
        self.remote.local_calls.increment(1);
        self.use_share(false).is_ok()
    }

    /// Returns the decision of the store, or that of the share as the error.
    async fn ask_store(&self) -> Result<Result<Duration, Exceeded>, LocalDecision> {
        let now = self.bucket.nanos(time::now());
        if self.update(|ledger, _| ledger.spend_credit(self.cost, now)) {
            return Ok(Ok(Duration::ZERO));
        }
        if self.remote.is_failing() {
            if !self.remote.starts_probe(time::now()) {
                let local = self.use_share(false);
                self.grace_for(&local).ok_or(local)?;
            }
            self.wait_for(self.probe()).await?;
        }
        let request = self.charge();
        let max_wait = request.max_wait;
        let wait = self.wait_for(request).await?;
        Ok(if wait > max_wait {
            Err(Exceeded {
                retry_after: wait,
                cost: self.cost,
                time_left: self.time_left(time::now()),
                is_by_share: false,
            })
        } else {
            Ok(wait)
        })
    }

    /// Builds a probe. It charges nothing, because a stalled store runs all pending probes when it
    /// recovers.
    fn probe(&self) -> Request {
        let store = Arc::clone(&self.remote.sharing.store);
        Request {
            response: store.charge(self.store_key(), Vec::new(), Duration::ZERO),
            sent_at: time::now(),
            call: None,
            max_wait: Duration::ZERO,
        }
    }

    fn charge(&self) -> Request {
        let sharing = &self.remote.sharing;
        let sent_at = time::now();
        let max_wait = self.max_wait(sent_at);
        let now = self.bucket.nanos(sent_at);
        // The local copy of the store's state can be off by the duration of a request. Without this
        // allowance, each slow request would use up units.
        let known_at = now.saturating_add(time::nanos(sharing.timeout));
        let (call, meters) = self.update(|ledger, share| {
            let call = Call {
                cost: self.cost,
                processes: sharing.processes,
                now,
                passed: ledger.passed(),
            };
            (call, ledger.meters(&self.limits, *share, call, known_at))
        });
        Request {
            response: Arc::clone(&sharing.store).charge(self.store_key(), meters, max_wait),
            sent_at,
            call: Some(call),
            max_wait,
        }
    }

    /// Returns the wait that the store asks for. Without it, returns the decision of the share.
    async fn wait_for(&self, mut request: Request) -> Result<Duration, LocalDecision> {
        let (timeout, sent_at) = (self.remote.sharing.timeout, request.sent_at);
        // Half of a short deadline is left for the call itself.
        let left = self.time_left(sent_at);
        let allowed_wait = left.checked_div(2).unwrap_or(left);
        let mut response = response_before(
            time::after(sent_at, allowed_wait.min(timeout)),
            &mut request,
        )
        .await;
        // One caller's short deadline is not a failure of the store.
        if response.is_none() && allowed_wait >= timeout {
            let cause = format!("the store did not respond within {timeout:?}");
            self.record_failure(sent_at, &cause);
            let local = self.use_share(request.call.is_some());
            let Some(grace) = self.grace_for(&local) else {
                return Err(self.continue_in_background(request, local));
            };
            let allowed_wait = allowed_wait.min(grace.saturating_duration_since(sent_at));
            response = response_before(time::after(sent_at, allowed_wait), &mut request).await;
        }
        let Some(response) = response else {
            let local = self.use_share(request.call.is_some());
            return Err(self.continue_in_background(request, local));
        };
        let wait = self.record(&request, response);
        wait.ok_or_else(|| self.use_share(false))
    }

    /// Returns the end of the store's grace period, if the local share has rejected the call.
    fn grace_for(&self, local: &LocalDecision) -> Option<Instant> {
        self.remote.grace_period_end().filter(|_| local.is_err())
    }

    /// Records a response, and returns its wait unless it is an error.
    fn record(
        &self,
        request: &Request,
        StoreResponse { wait, meters }: StoreResponse,
    ) -> Option<Duration> {
        let labels = self.shared.calls().labels();
        match wait {
            Ok(wait) => {
                self.remote
                    .record_response(labels, request.sent_at, request.call.is_none());
                if let Some(call) = request.call {
                    self.update(|ledger, share| *share = ledger.confirm(&meters, call));
                }
                Some(wait)
            }
            Err(error) => {
                self.record_failure(request.sent_at, &Causes(&*error));
                self.update(|ledger, _| ledger.restore_unreported(&meters));
                None
            }
        }
    }

    fn record_failure(&self, sent_at: Instant, cause: &dyn Display) {
        let message = if self.shared.dry_run.is_on() {
            "the store failed, so the trial counts by this process's share of the rate limit"
        } else {
            "the store failed, so this process admits its share of the rate limit"
        };
        self.remote
            .record_failure(self.shared.calls().labels(), sent_at, message, cause);
    }

    /// Lets a late request continue in a background task, and returns `local`.
    fn continue_in_background(&self, request: Request, local: LocalDecision) -> LocalDecision {
        let has_passed = request.call.is_some() && local.is_ok();
        let permit = self.remote.permit_late_request(has_passed);
        if let (Some(permit), Ok(runtime)) = (permit, Handle::try_current()) {
            let await_late_response = self.without_slot().await_late_response(request, has_passed);
            runtime.spawn(async move {
                await_late_response.await;
                drop(permit);
            });
        } else if has_passed {
            // The store may charge this call too. Charging it twice is safer than not at all.
            self.update(|ledger, _| ledger.add_unreported(&self.limits, self.cost));
        }
        local
    }

    /// Waits for a late response from the store. If it differs from the local decision to admit or
    /// reject the call, corrects the recorded usage.
    async fn await_late_response(self, mut request: Request, has_passed: bool) {
        // After the grace period, the share has replaced the store, and the call counts as charged.
        let ends = time::after(
            request.sent_at,
            GRACE_PERIOD.max(self.remote.sharing.timeout),
        );
        let Some(response) = response_before(ends, &mut request).await else {
            return;
        };
        let wait = response.wait.as_ref().ok().copied();
        match &mut request.call {
            Some(call) if has_passed => {
                // Avoids counting this call twice: it is either in the response or in the
                // unreported usage.
                call.passed = call.passed.saturating_add(self.cost.into());
                if wait.is_none_or(|wait| wait > request.max_wait) {
                    self.update(|ledger, _| ledger.add_unreported(&self.limits, self.cost));
                }
            }
            Some(_) if wait == Some(Duration::ZERO) => {
                let now = self.bucket.nanos(time::now());
                self.update(|ledger, _| ledger.add_credit(self.cost, now));
            }
            Some(_) | None => {}
        }
        self.record(&request, response);
    }

    fn without_slot(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            remote: Arc::clone(&self.remote),
            limits: Arc::clone(&self.limits),
            bucket: Arc::clone(&self.bucket),
            slot: None,
            ..*self
        }
    }

    /// Returns the time until the deadline.
    fn time_left(&self, now: Instant) -> Duration {
        let ends = self.deadline.instant();
        ends.map_or(Duration::MAX, |at| at.saturating_duration_since(now))
    }

    fn max_wait(&self, now: Instant) -> Duration {
        let longest = self.limits.max_wait().min(self.time_left(now));
        self.slot.as_ref().map_or(Duration::ZERO, |_| longest)
    }

    fn update<T>(&self, update: impl FnOnce(&mut Ledger, &mut Arrivals) -> T) -> T {
        self.bucket.with_ledger(&self.limits, update)
    }

    /// Returns the call's key in the store. A dry run has separate keys, so that it uses no units
    /// of an enforced limit with the same name.
    fn store_key(&self) -> String {
        let name = self.shared.calls().labels().name();
        // The suffix goes last. The key of an enforced limit never ends in text from the user, so
        // the two cannot collide.
        let suffix = if self.is_dry_run { ":trial" } else { "" };
        match self.owner {
            Owner::Unkeyed => format!("{}:unkeyed{suffix}", &*name),
            Owner::Key(key) => format!("{}:{:016x}{suffix}", &*name, key.common_hash()),
            Owner::AllKeys => format!("{}:others{suffix}", &*name),
        }
    }

    /// Charges the call to the local share, if the share admits it. If the call `is_sent` to the
    /// store, it is reported later only if the store does not charge it.
    fn use_share(&self, is_sent: bool) -> LocalDecision {
        let now = time::now();
        let (limits, shares) = (&self.limits, self.remote.sharing.processes);
        let arrival = self.bucket.nanos(now);
        let left = self
            .slot
            .as_ref()
            .map_or(Duration::ZERO, |_| self.time_left(now));
        let ends = arrival.saturating_add(time::nanos(left));
        let (decision, payment) = self.update(|ledger, share| {
            let before = *share;
            let decision = limits.admit_share(share, self.cost, shares, arrival, ends);
            match decision {
                Decision::At(_) if is_sent => ledger.pass(self.cost),
                Decision::At(_) => ledger.add_unreported(limits, self.cost),
                Decision::Exceeded(_) | Decision::NeverPasses => {}
            }
            let after = *share;
            (decision, Payment { before, after })
        });
        match decision {
            Decision::At(at) => Ok((Duration::from_nanos(at.saturating_sub(arrival)), payment)),
            Decision::Exceeded(retry_after) => Err(Exceeded {
                retry_after,
                cost: self.cost.saturating_mul(shares),
                time_left: self.time_left(now),
                is_by_share: true,
            }),
            Decision::NeverPasses => unreachable!("a call above a burst does not apply"),
        }
    }
}

/// Returns the response to `request`, or `None` at `ends`.
async fn response_before(ends: Option<Instant>, request: &mut Request) -> Option<StoreResponse> {
    let mut timer = pin!(Timer::armed(ends));
    poll_fn(|cx| match request.response.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.as_mut().poll_fired(cx).map(|()| None),
    })
    .await
}
