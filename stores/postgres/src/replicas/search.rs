//! Searches for a replica that has replayed a position.

use std::iter;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::server::within;

use super::config::ReplicasConfig;
use super::driver::ReplicaDriver;
use super::loan::{Lender, Loan};
use super::policy::{Policy, Reason};
use super::position::Position;
use super::status::{Role, Status};
use super::telemetry;

/// The pause before the second check of a replica. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// How long a check waits for a reply before it closes the connection, unless the wait is longer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The least time that a probe gives each connection.
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(250);
/// How long a probe tries further connections.
const PROBE_DURATION: Duration = Duration::from_secs(5);

/// The pools of the replicas, and the results of their checks.
pub(super) struct Search<P> {
    pools: Vec<Lender<P>>,
    wait: Duration,
    /// Chooses the order in which the next read tries the replicas.
    turn: AtomicUsize,
    pub(super) policy: Mutex<Policy>,
}

impl<P: ReplicaDriver> Search<P> {
    pub(super) fn new(pools: Vec<Lender<P>>, config: &ReplicasConfig) -> Self {
        Self {
            policy: Mutex::new(Policy::new(pools.len(), config.max_lag)),
            pools,
            wait: config.wait,
            turn: AtomicUsize::new(0),
        }
    }

    pub(super) fn has_replicas(&self) -> bool {
        !self.pools.is_empty()
    }

    /// Returns a connection to a replica that may serve `seen`, within the wait.
    pub(super) async fn find(self: &Arc<Self>, seen: Position) -> Result<Loan<P::Client>, Reason> {
        let mut reason = Reason::Unavailable;
        let found = timeout(self.wait, self.poll_replicas(seen, &mut reason)).await;
        found.ok().flatten().ok_or(reason)
    }

    /// Checks the replicas, starting the next one whenever a check fails or is slow. Ends early if
    /// waiting cannot help.
    async fn poll_replicas(
        self: &Arc<Self>,
        seen: Position,
        reason: &mut Reason,
    ) -> Option<Loan<P::Client>> {
        let count = self.pools.len();
        // Ordering: the turn only spreads the load, and publishes nothing.
        let mut untried = order(self.turn.fetch_add(1, Relaxed), count);
        // All replicas have been tried before half of the wait is over.
        let shares = u32::try_from(count.saturating_mul(2)).ok()?;
        let stagger = self.wait.checked_div(shares)?;
        let longest_pause = self.wait.checked_div(5)?;
        let mut checks = FuturesUnordered::new();
        loop {
            if let Some(index) = untried.next() {
                checks.push(self.check_after(Duration::ZERO, index));
            }
            let Ok(checked) = timeout(stagger, checks.next()).await else {
                continue;
            };
            let (index, pause, Some((loan, status))) = checked? else {
                continue;
            };
            let now = Instant::now();
            let Err(rejected) = self.policy.lock().admit_read(status, seen, now) else {
                return Some(loan);
            };
            *reason = rejected.max(*reason);
            if rejected == Reason::Behind {
                let pause = pause.saturating_mul(2).max(FIRST_PAUSE).min(longest_pause);
                checks.push(self.check_after(pause, index));
            }
        }
    }

    async fn check_after(
        self: &Arc<Self>,
        pause: Duration,
        index: usize,
    ) -> (usize, Duration, Option<(Loan<P::Client>, Status)>) {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let now = Instant::now();
        if self.policy.lock().is_paused(index, now) {
            return (index, pause, None);
        }
        // The check outlives the read, because its result decides whether the replica is paused.
        let check = Box::pin(Arc::clone(self).check(index));
        (index, pause, SpawnOnDrop(Some(check)).await)
    }

    async fn check(self: Arc<Self>, index: usize) -> Option<(Loan<P::Client>, Status)> {
        let (pool, began) = (self.pools.get(index)?, Instant::now());
        // After `wait`, the read has left. A later check would waste a connection, and delay
        // others.
        let Ok(lent) = timeout(self.wait, pool.lend()).await else {
            self.pause_and_probe(index);
            return None;
        };
        let mut check = pin!(async {
            let mut loan = lent?;
            let status = within(self.wait.max(REPLY_TIMEOUT), loan.status()).await?;
            Ok((loan, status))
        });
        let remaining = self.wait.saturating_sub(began.elapsed());
        if let Ok(checked) = timeout(remaining, &mut check).await {
            return self.record(index, checked);
        }
        self.pause_and_probe(index);
        match check.await {
            // Only this connection may be dead. The probe decides.
            Err(Error::TimedOut(_)) => None,
            checked => self.record(index, checked),
        }
    }

    /// Records that a check is overdue.
    fn pause_and_probe(self: &Arc<Self>, index: usize) {
        let now = Instant::now();
        if self.policy.lock().overdue(index, now) {
            tokio::spawn(Arc::clone(self).probe(index, now));
        }
    }

    /// Tries one connection after the other while a check is overdue, and closes the unresponsive
    /// ones. A firewall may have dropped all idle connections to a healthy replica.
    async fn probe(self: Arc<Self>, index: usize, since: Instant) -> Option<()> {
        let (pool, limit) = (
            self.pools.get(index)?,
            self.wait.clamp(PROBE_TIMEOUT_MIN, REPLY_TIMEOUT),
        );
        let is_needed = || self.policy.lock().is_overdue(index, since).then_some(());
        loop {
            // A pool may test a connection before it lends it, so this can hang too.
            let lent = within(limit, pool.lend()).await;
            is_needed()?;
            let checked = match lent {
                Ok(mut loan) => (within(limit, loan.status()).await).map(|status| (loan, status)),
                Err(error) => Err(error),
            };
            is_needed()?;
            if !matches!(checked, Err(Error::TimedOut(_))) || since.elapsed() >= PROBE_DURATION {
                return self.record(index, checked).map(drop);
            }
        }
    }

    /// Records the end of a check. Returns the connection if it leads to a standby.
    fn record(
        &self,
        index: usize,
        checked: Result<(Loan<P::Client>, Status), Error>,
    ) -> Option<(Loan<P::Client>, Status)> {
        let (status, now) = (checked.as_ref().map(|(_, status)| *status), Instant::now());
        let (changed, lag) = {
            let mut policy = self.policy.lock();
            let lag = status.ok().and_then(|status| policy.lag(status, now));
            (policy.checked(index, status.ok(), now), lag)
        };
        if let Some(health) = changed {
            telemetry::changed(index, health, status.err());
        }
        if let Some(lag) = lag {
            telemetry::lag(index, lag);
        }
        let (loan, status) = checked.ok()?;
        if status.role == Role::Primary {
            loan.close();
            return None;
        }
        Some((loan, status))
    }
}

/// A future that runs in its caller's task, so that the pool's hooks see that caller. If it is
/// dropped, it continues in a task of its own, and no caller gets its result.
struct SpawnOnDrop<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Future for SpawnOnDrop<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        // Taken out, so that a future that panics does not continue.
        let Some(mut future) = self.0.take() else {
            unreachable!("a future is not polled after completion");
        };
        let polled = future.as_mut().poll(cx);
        if polled.is_pending() {
            self.0 = Some(future);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for SpawnOnDrop<T> {
    fn drop(&mut self) {
        if let (Some(future), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(future);
        }
    }
}

/// Returns the replicas in one of all possible orders. Consecutive turns go through all orders, so
/// the reads that some replicas cannot serve spread evenly over the others.
fn order(mut turn: usize, count: usize) -> impl Iterator<Item = usize> {
    let mut rest: Vec<_> = (0..count).collect();
    iter::from_fn(move || {
        let next = turn.checked_rem(rest.len())?;
        turn = turn.checked_div(rest.len())?;
        Some(rest.remove(next))
    })
}
