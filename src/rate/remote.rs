//! Asks the store of a shared limit, and falls back to this process's share while the store fails.
//!
//! The local bucket of a key follows each response of the store. So the local share continues where
//! the store stopped, and the store continues where the share stopped.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::context::Deadline;
use crate::sync::{Lock, ShardedRef};
use crate::telemetry::{Causes, Counter, Metered as _, OutageLog, Scope};
use crate::time::{self, Instant};
use crate::timer::Timer;

use super::bucket::Bucket;
use super::future::Turn;
use super::layer::Shared;
use super::policy::{Admission, Limits, Payment};
use super::store::BoxFuture;
use super::{RateKey, Sharing};

/// While the store fails, one call in this time asks it.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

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
    pub(super) limits: Limits,
    pub(super) bucket: Arc<Bucket>,
    pub(super) owner: Owner,
    pub(super) cost: u32,
    pub(super) deadline: Deadline,
}

/// The requests that a bucket belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Unkeyed,
    Key(RateKey),
    /// All keys without room. They share one key in the store too, which bounds its memory.
    WithoutRoom,
}

impl Owner {
    pub(super) const fn of(key: Option<RateKey>, is_without_room: bool) -> Self {
        match key {
            None => Self::Unkeyed,
            Some(_) if is_without_room => Self::WithoutRoom,
            Some(key) => Self::Key(key),
        }
    }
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

impl Remote {
    pub(super) fn new(sharing: Sharing, scope: &Scope) -> Self {
        Self {
            sharing,
            outages: OutageLog::new(),
            next_probe: Lock::new(None),
            local_calls: scope.counter("mainstay_rate_local_total"),
        }
    }

    /// Returns true if the store works, or if this call is the probe.
    fn should_ask(&self, now: Instant) -> bool {
        if !self.outages.is_failing() {
            return true;
        }
        let mut next_probe = self.next_probe.lock();
        let is_probe = next_probe.is_none_or(|next| next <= now);
        if is_probe {
            *next_probe = time::after(now, PROBE_INTERVAL);
        }
        is_probe
    }
}

impl Applicant {
    pub(super) async fn apply(self) -> Verdict {
        let now = time::now();
        if self.remote.should_ask(now) {
            if let Some(verdict) = self.ask_store(now).await {
                return verdict;
            }
        }
        self.use_share(time::now())
    }

    /// Returns `None` if the store fails.
    async fn ask_store(&self, sent_at: Instant) -> Option<Verdict> {
        let Sharing { store, timeout, .. } = &self.remote.sharing;
        let scope = self.shared.calls().scope();
        let left = self.deadline.instant();
        let left = left.map_or(Duration::MAX, |at| at.saturating_duration_since(sent_at));
        let max_wait = self.limits.max_wait().min(left);
        let now = self.bucket.nanos(sent_at);
        // A copy of the store's state is off by the time of a request. Without this allowance, each
        // slow request would use up units.
        let known_at = if self.bucket.is_ahead.is_on() {
            now
        } else {
            now.saturating_add(time::nanos(*timeout))
        };
        let mut meters = self
            .limits
            .meters(self.bucket.arrivals(), self.cost, known_at);
        let key = self.store_key(scope);
        let charge = store.charge(&key, &mut meters, max_wait);
        // Half of a short deadline is left for the call itself.
        let patience = left.checked_div(2).unwrap_or(left).min(*timeout);
        let cause = match within(time::after(sent_at, patience), charge).await {
            Some(Ok(wait)) => {
                self.remote.outages.succeeded(scope);
                self.bucket.follow(&meters, now);
                return Some(if wait > max_wait {
                    Err(Exceeded {
                        retry_after: wait,
                        cost: self.cost,
                    })
                } else {
                    Ok(self.turn(time::now(), wait, None))
                });
            }
            Some(Err(error)) => Causes(&*error).to_string(),
            // One caller's short deadline is not a failure of the store.
            None if patience < *timeout => return None,
            None => format!("the store did not respond within {timeout:?}"),
        };
        let message = "the store failed, so this process admits its share of the rate limit";
        self.remote.outages.failed(scope, message, &cause);
        None
    }

    /// Returns the name of the key in the store. It contains the limits, so that processes with
    /// different settings do not change each other's state.
    fn store_key(&self, scope: &Scope) -> String {
        let (name, limits) = (&*scope.name(), self.limits.id());
        match self.owner {
            Owner::Unkeyed => format!("{name}:{limits:016x}:unkeyed"),
            Owner::Key(key) => format!("{name}:{limits:016x}:{:016x}", key.common()),
            Owner::WithoutRoom => format!("{name}:{limits:016x}:others"),
        }
    }

    fn use_share(&self, now: Instant) -> Verdict {
        self.remote.local_calls.increment(1);
        let (bucket, shares) = (&self.bucket, self.remote.sharing.processes);
        bucket.is_ahead.turn(true);
        let arrival = bucket.nanos(now);
        let ends = self
            .deadline
            .instant()
            .map_or(u64::MAX, |at| bucket.nanos(at));
        match bucket.admit(&self.limits.share(shares), self.cost, arrival, ends) {
            (Admission::At(at), payment) => {
                let wait = Duration::from_nanos(at.saturating_sub(arrival));
                Ok(self.turn(now, wait, Some(payment)))
            }
            (Admission::Exceeded(retry_after), _) => Err(Exceeded {
                retry_after,
                cost: self.cost.saturating_mul(shares),
            }),
            (Admission::NeverPasses, _) => unreachable!("a call above a burst does not apply"),
        }
    }

    fn turn(&self, now: Instant, wait: Duration, payment: Option<Payment>) -> Option<Turn> {
        (!wait.is_zero()).then(|| {
            let (bucket, shared) = (Arc::clone(&self.bucket), self.shared.clone());
            Turn::new(bucket, payment, shared, time::after(now, wait))
        })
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
