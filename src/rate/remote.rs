//! Asks the store of a shared limit, and falls back to this process's share while the store fails.
//!
//! The local bucket of a key follows each response of the store. So the local share continues where
//! the store stopped. The calls that the share admits are reported with the key's next request.
//! A share is far tighter than the limit, so it rejects calls only after the store's grace.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::context::Deadline;
use crate::sync::{Lock, ShardedRef};
use crate::telemetry::{Causes, Counter, Metered as _, OutageLog, Scope};
use crate::time::{self, Instant, Timer};

use super::bucket::Bucket;
use super::buckets::Owner;
use super::future::{Place, Turn};
use super::layer::Shared;
use super::ledger::{Call, Ledger};
use super::policy::{Arrivals, Decision, Limits, Payment};
use super::store::BoxFuture;
use super::{Meter, Sharing};

/// The shortest pause between a failed request and the next probe.
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// The pause is this many times as long as the failed request took. So a caller with one call after
/// the other spends at most a fifth of its time on probes.
const PAUSE_PER_WAIT: u32 = 4;
/// Until the store has failed for this time, a call that the share would reject goes to the
/// store. It covers a fork, a slow command, and a TCP retransmission after 200 ms or two.
const GRACE: Duration = Duration::from_secs(1);

/// The store of a layer, and its health.
#[derive(Debug)]
pub(super) struct Remote {
    sharing: Sharing,
    outages: OutageLog,
    next_probe: Lock<Option<Instant>>,
    /// The end of the grace of the last outage. Only a failure after that time clears it, because
    /// the store may have recovered while there were no calls.
    grace: Lock<Option<Instant>>,
    local_calls: Counter,
}

/// A call that asks for its turn.
pub(super) struct Applicant {
    pub(super) shared: ShardedRef<Shared>,
    pub(super) remote: Arc<Remote>,
    pub(super) limits: Arc<Limits>,
    pub(super) bucket: Arc<Bucket>,
    pub(super) owner: Owner,
    pub(super) cost: u32,
    pub(super) deadline: Deadline,
    /// `None` if the call may not wait for its turn.
    pub(super) place: Option<Place>,
}

/// A call that has exceeded a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exceeded {
    pub(super) retry_after: Duration,
    /// The units that the call needed of each limit.
    pub(super) cost: u32,
}

/// The turn of a call, or `None` if it may pass now.
pub(super) type Verdict = Result<Option<Turn>, Exceeded>;

/// The decision of this process's share: a wait and its payment.
type Local = Result<(Duration, Payment), Exceeded>;

/// The reason why a call has no response from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missed {
    /// The store was not asked to charge the call, or has failed.
    Uncharged,
    /// The request is still on its way, and a slow store will charge it.
    Late,
}

impl Remote {
    pub(super) fn new(sharing: Sharing, scope: &Scope) -> Self {
        Self {
            sharing,
            outages: OutageLog::new(),
            next_probe: Lock::new(None),
            grace: Lock::new(None),
            local_calls: scope.counter(
                "mainstay_rate_local_total",
                "Calls of a shared rate limit that were decided without its store.",
            ),
        }
    }

    /// Returns true if this call is the probe of a failing store.
    fn starts_probe(&self, now: Instant) -> bool {
        let mut next_probe = self.next_probe.lock();
        let is_probe = next_probe.is_none_or(|next| next <= now);
        if is_probe {
            // For a probe whose caller leaves.
            *next_probe = time::after(now, self.sharing.timeout.saturating_add(PROBE_PAUSE));
        }
        is_probe
    }

    /// Returns the end of the store's grace, if a call with this decision can use it.
    fn grace_for(&self, local: &Local) -> Option<Instant> {
        let ends = *self.grace.lock();
        ends.filter(|_| local.is_err())
    }

    /// Records the failure of a request.
    fn failed(&self, scope: &Scope, sent_at: Instant, cause: &dyn Display) {
        let now = time::now();
        let waited = now.saturating_duration_since(sent_at);
        let pause = waited
            .min(self.sharing.timeout)
            .saturating_mul(PAUSE_PER_WAIT);
        *self.next_probe.lock() = time::after(now, pause.max(PROBE_PAUSE));
        if !self.outages.is_failing() {
            *self.grace.lock() = time::after(sent_at, GRACE);
        }
        self.grace.lock().take_if(|ends| *ends <= now);
        let message = "the store failed, so this process admits its share of the rate limit";
        self.outages.failed(scope, message, cause);
    }
}

impl Applicant {
    pub(super) async fn apply(mut self) -> Verdict {
        let (wait, payment) = match self.ask_store().await {
            Ok(wait) => (wait?, None),
            Err(local) => {
                self.remote.local_calls.increment(1);
                local.map(|(wait, payment)| (wait, Some(payment)))?
            }
        };
        let place = self.place.take().filter(|_| !wait.is_zero());
        Ok(place
            .map(|place| Turn::new(self.bucket, payment, place, time::after(time::now(), wait))))
    }

    /// Returns the decision of the store, or that of the share as the error.
    async fn ask_store(&self) -> Result<Result<Duration, Exceeded>, Local> {
        let key = self.store_key();
        if self.remote.outages.is_failing() {
            if !self.remote.starts_probe(time::now()) {
                let local = self.use_share(Missed::Uncharged);
                self.remote.grace_for(&local).ok_or(local)?;
            }
            // A probe charges nothing, because a stalled store runs all probes when it is back.
            self.request(&key, &mut [], Duration::ZERO).await?;
        }
        let (sharing, sent_at) = (&self.remote.sharing, time::now());
        let max_wait = self.max_wait(sent_at);
        let now = self.bucket.nanos(sent_at);
        let call = Call {
            cost: self.cost,
            processes: sharing.processes,
            now,
        };
        // A copy of the store's state is off by the time of a request. Without this allowance, each
        // slow request would use up units.
        let known_at = now.saturating_add(time::nanos(sharing.timeout));
        let mut meters =
            self.update(|ledger, share| ledger.meters(&self.limits, *share, call, known_at));
        let wait = self.request(&key, &mut meters, max_wait).await?;
        self.remote.outages.succeeded(self.shared.calls().scope());
        self.update(|ledger, share| *share = ledger.confirm(&meters, call));
        Ok(if wait > max_wait {
            Err(Exceeded {
                retry_after: wait,
                cost: self.cost,
            })
        } else {
            Ok(wait)
        })
    }

    /// Sends one request to the store. Without a response, it returns the decision of the share.
    async fn request(
        &self,
        key: &str,
        meters: &mut [Meter],
        max_wait: Duration,
    ) -> Result<Duration, Local> {
        let Sharing { store, timeout, .. } = &self.remote.sharing;
        let (scope, sent_at) = (self.shared.calls().scope(), time::now());
        let missed = if meters.is_empty() {
            Missed::Uncharged
        } else {
            Missed::Late
        };
        // Half of a short deadline is left for the call itself.
        let left = self.left(sent_at);
        let patience = left.checked_div(2).unwrap_or(left);
        let mut charge = store.charge(key, meters, max_wait);
        let mut response = within(time::after(sent_at, patience.min(*timeout)), &mut charge).await;
        // One caller's short deadline is not a failure of the store.
        if response.is_none() && patience >= *timeout {
            let cause = format!("the store did not respond within {timeout:?}");
            self.remote.failed(scope, sent_at, &cause);
            let local = self.use_share(missed);
            let grace = self.remote.grace_for(&local).ok_or(local)?;
            let patience = patience.min(grace.saturating_duration_since(sent_at));
            response = within(time::after(sent_at, patience), &mut charge).await;
        }
        drop(charge);
        match response {
            Some(Ok(wait)) => Ok(wait),
            Some(Err(error)) => {
                self.remote.failed(scope, sent_at, &Causes(&*error));
                self.update(|ledger, _| ledger.owe_again(meters));
                Err(self.use_share(Missed::Uncharged))
            }
            None => Err(self.use_share(missed)),
        }
    }

    /// Returns the time until the deadline.
    fn left(&self, now: Instant) -> Duration {
        let ends = self.deadline.instant();
        ends.map_or(Duration::MAX, |at| at.saturating_duration_since(now))
    }

    fn max_wait(&self, now: Instant) -> Duration {
        let longest = self.limits.max_wait().min(self.left(now));
        self.place.as_ref().map_or(Duration::ZERO, |_| longest)
    }

    fn update<T>(&self, update: impl FnOnce(&mut Ledger, &mut Arrivals) -> T) -> T {
        self.bucket.with_ledger(&self.limits, update)
    }

    fn store_key(&self) -> String {
        let name = self.shared.calls().scope().name();
        match self.owner {
            Owner::Unkeyed => format!("{}:unkeyed", &*name),
            Owner::Key(key) => format!("{}:{:016x}", &*name, key.common()),
            Owner::AllKeys => format!("{}:others", &*name),
        }
    }

    /// Charges the call to the share, if the share admits it.
    fn use_share(&self, missed: Missed) -> Local {
        let now = time::now();
        let (limits, shares) = (&self.limits, self.remote.sharing.processes);
        let arrival = self.bucket.nanos(now);
        let left = self
            .place
            .as_ref()
            .map_or(Duration::ZERO, |_| self.left(now));
        let ends = arrival.saturating_add(time::nanos(left));
        let (decision, payment) = self.update(|ledger, share| {
            let before = *share;
            let decision = limits.admit_share(share, self.cost, shares, arrival, ends);
            if matches!(decision, Decision::At(_)) && missed == Missed::Uncharged {
                ledger.owe(limits, self.cost);
            }
            let after = *share;
            (decision, Payment { before, after })
        });
        match decision {
            Decision::At(at) => Ok((Duration::from_nanos(at.saturating_sub(arrival)), payment)),
            Decision::Exceeded(retry_after) => Err(Exceeded {
                retry_after,
                cost: self.cost.saturating_mul(shares),
            }),
            Decision::NeverPasses => unreachable!("a call above a burst does not apply"),
        }
    }
}

/// Returns the output of `request`, or `None` at `ends`.
async fn within<T>(ends: Option<Instant>, request: &mut BoxFuture<'_, T>) -> Option<T> {
    let mut timer = pin!(Timer::armed("rate", ends));
    poll_fn(|cx| match request.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.as_mut().poll_fired(cx).map(|()| None),
    })
    .await
}
