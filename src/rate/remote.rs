//! Asks the store of a shared limit, and falls back to this process's share while the store fails.
//!
//! The local bucket of a key follows each response of the store. So the local share continues where
//! the store stopped. The calls that the share admits are reported with the key's next request.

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

/// The store of a layer, and its health.
#[derive(Debug)]
pub(super) struct Remote {
    sharing: Sharing,
    outages: OutageLog,
    next_probe: Lock<Option<Instant>>,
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
}

impl Applicant {
    pub(super) async fn apply(mut self) -> Verdict {
        let verdict = self.ask_store().await;
        verdict.unwrap_or_else(|missed| self.use_share(time::now(), missed))
    }

    async fn ask_store(&mut self) -> Result<Verdict, Missed> {
        let key = self.store_key().ok_or(Missed::Uncharged)?;
        if self.remote.outages.is_failing() {
            if !self.remote.starts_probe(time::now()) {
                return Err(Missed::Uncharged);
            }
            // A probe charges nothing, because a stalled store runs all probes when it is back.
            let probe = self.request(&key, &mut [], Duration::ZERO).await;
            probe.map_err(|_| Missed::Uncharged)?;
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
        let response = self.request(&key, &mut meters, max_wait).await;
        if response == Err(Missed::Uncharged) {
            self.update(|ledger, _| ledger.owe_again(&meters));
        }
        let wait = response?;
        self.remote.outages.succeeded(self.shared.calls().scope());
        self.update(|ledger, share| *share = ledger.confirm(&meters, now));
        Ok(if wait > max_wait {
            Err(Exceeded {
                retry_after: wait,
                cost: self.cost,
            })
        } else {
            Ok(self.turn(time::now(), wait, None))
        })
    }

    /// Sends one request to the store, and records its failure.
    async fn request(
        &self,
        key: &str,
        meters: &mut [Meter],
        max_wait: Duration,
    ) -> Result<Duration, Missed> {
        let Sharing { store, timeout, .. } = &self.remote.sharing;
        let (scope, sent_at) = (self.shared.calls().scope(), time::now());
        let charge = store.charge(key, meters, max_wait);
        // Half of a short deadline is left for the call itself.
        let left = self.left(sent_at);
        let patience = left.checked_div(2).unwrap_or(left).min(*timeout);
        let (missed, cause) = match within(time::after(sent_at, patience), charge).await {
            Some(Ok(wait)) => return Ok(wait),
            Some(Err(error)) => (Missed::Uncharged, Causes(&*error).to_string()),
            // One caller's short deadline is not a failure of the store.
            None if patience < *timeout => return Err(Missed::Late),
            None => (
                Missed::Late,
                format!("the store did not respond within {timeout:?}"),
            ),
        };
        let now = time::now();
        let waited = now.saturating_duration_since(sent_at).min(*timeout);
        let pause = waited.saturating_mul(PAUSE_PER_WAIT).max(PROBE_PAUSE);
        *self.remote.next_probe.lock() = time::after(now, pause);
        let message = "the store failed, so this process admits its share of the rate limit";
        self.remote.outages.failed(scope, message, &cause);
        Err(missed)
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

    /// Returns the name of the key in the store, or `None` if it is kept out of the store.
    fn store_key(&self) -> Option<String> {
        let name = self.shared.calls().scope().name();
        match self.owner {
            Owner::Unkeyed => Some(format!("{}:unkeyed", &*name)),
            Owner::Key(key) => Some(format!("{}:{:016x}", &*name, key.common())),
            Owner::AllKeys => Some(format!("{}:others", &*name)),
            Owner::KeyWithoutRoom => None,
        }
    }

    fn use_share(&mut self, now: Instant, missed: Missed) -> Verdict {
        self.remote.local_calls.increment(1);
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
            Decision::At(at) => {
                let wait = Duration::from_nanos(at.saturating_sub(arrival));
                Ok(self.turn(now, wait, Some(payment)))
            }
            Decision::Exceeded(retry_after) => Err(Exceeded {
                retry_after,
                cost: self.cost.saturating_mul(shares),
            }),
            Decision::NeverPasses => unreachable!("a call above a burst does not apply"),
        }
    }

    fn turn(&mut self, now: Instant, wait: Duration, payment: Option<Payment>) -> Option<Turn> {
        let place = self.place.take().filter(|_| !wait.is_zero())?;
        let (bucket, at) = (Arc::clone(&self.bucket), time::after(now, wait));
        Some(Turn::new(bucket, payment, place, at))
    }
}

/// Returns the output of `request`, or `None` at `ends`.
async fn within<T>(ends: Option<Instant>, mut request: BoxFuture<'_, T>) -> Option<T> {
    let mut timer = pin!(Timer::armed("rate", ends));
    poll_fn(|cx| match request.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.as_mut().poll_fired(cx).map(|()| None),
    })
    .await
}
