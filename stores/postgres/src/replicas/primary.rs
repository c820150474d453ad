//! Checks out connections to the primary, and samples its position.

use std::sync::Arc;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use crate::Error;
use crate::driver::{ACCEPTS_WRITES, RESPONDS, RESPONSE_TIMEOUT};
use crate::operation::{Operation, PoolTime};
use crate::server::within;

use super::driver::ReplicaDriver;
use super::loan::{Lender, Loan};
use super::policy::CHECK_TIMEOUT;
use super::position::Position;
use super::search::Search;
use super::status::Status;
use super::telemetry;

/// The number of connections that a call tries. After a failover, a pool still has old ones.
const CONNECTIONS: usize = 3;

/// The pool of the primary.
pub(super) struct Primary<P> {
    pool: Lender<P>,
    search: Arc<Search<P>>,
    /// The connections that reads may use.
    read_slots: Arc<Semaphore>,
    sampled: Notify,
}

impl<P: ReplicaDriver> Primary<P> {
    pub(super) fn new(pool: Lender<P>, search: Arc<Search<P>>) -> Self {
        let size = pool
            .borrower
            .pool()
            .size()
            .filter(|_| search.has_replicas());
        let half = size.map_or(usize::MAX, |size| (size / 2).max(1));
        Self {
            pool,
            search,
            read_slots: Arc::new(Semaphore::new(half.min(Semaphore::MAX_PERMITS))),
            sampled: Notify::new(),
        }
    }

    /// Waits for a permit to read on the primary.
    pub(super) async fn read_slot(&self) -> OwnedSemaphorePermit {
        match Arc::clone(&self.read_slots).acquire_owned().await {
            Ok(slot) => slot,
            Err(_) => unreachable!("the semaphore is never closed"),
        }
    }

    /// Begins to measure the waits of a call.
    pub(super) fn operation(&self, name: &'static str) -> Operation<'_> {
        Operation::begin(name, &self.pool.borrower.watch, PoolTime::default())
    }

    /// Returns a connection to the primary, and its position. The caller limits the time.
    pub(super) async fn connect(
        &self,
        seen: Position,
        operation: &Operation<'_>,
    ) -> Result<(Loan<P::Client>, Position), Error> {
        let mut error = Error::NotPrimary;
        let mut tried = 0;
        while tried < CONNECTIONS {
            let mut loan = operation.in_pool(self.pool.lend()).await?;
            let asked = Instant::now();
            let Ok(status) = timeout(RESPONSE_TIMEOUT, loan.status()).await else {
                // An unresponsive connection does not count as a try, because the hang may end
                // before the caller's timeout.
                loan.close();
                self.pool.borrower.check_idle(RESPONDS);
                continue;
            };
            tried = tried.saturating_add(1);
            error = match status {
                Ok(status) if self.admit(status, seen, asked) => {
                    return Ok((loan, status.position));
                }
                Ok(_) => {
                    self.pool.borrower.check_idle(ACCEPTS_WRITES);
                    Error::NotPrimary
                }
                Err(Error::OpenTransaction) => {
                    loan.close();
                    crate::telemetry::found_transaction("is rolled back");
                    return Err(Error::OpenTransaction);
                }
                Err(error) => error,
            };
            loan.close();
        }
        Err(error)
    }

    /// Returns true if the response to a query that was sent after `asked` is from the primary.
    pub(super) fn admit(&self, status: Status, seen: Position, asked: Instant) -> bool {
        self.search.policy.lock().admit_primary(status, seen, asked)
    }

    /// Asks for the primary's position in the background if that is due. Waits for it only if no
    /// recent one is known.
    pub(super) async fn sample(self: &Arc<Self>) {
        let (sampled, now) = (self.sampled.notified(), Instant::now());
        let (starts, awaited_until) = {
            let mut policy = self.search.policy.lock();
            (policy.starts_sample(now), policy.sample_awaited_until(now))
        };
        if starts {
            tokio::spawn(Arc::clone(self).take_sample());
        }
        if let Some(end) = awaited_until {
            timeout_at(end, sampled).await.ok();
        }
    }

    async fn take_sample(self: Arc<Self>) {
        let operation = self.operation("sample");
        let result = within(CHECK_TIMEOUT, self.connect(Position::default(), &operation)).await;
        let (error, now) = (result.err(), Instant::now());
        let has_begun_to_fail = self.search.policy.lock().sampled(error.is_none(), now);
        self.sampled.notify_waiters();
        if let Some(error) = error.filter(|_| has_begun_to_fail) {
            telemetry::primary_lost(&error);
        }
    }
}
