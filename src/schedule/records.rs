//! The record of a complete period in the job's store.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::idempotency::{
    Claim, Claimed, Fenced, Fingerprint, Hasher, OnLeaseExpired, Owner, Store, StoreDown, StoreKey,
    Stored, Tombstone,
};
use crate::telemetry::{Causes, Labels, OutageLog};

use super::period::Period;

/// No client waits for a job, so there is time for a new connection or a busy pool.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Only the leader calls the store, and an unrecorded run starts again if the leader is lost.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The retention, in periods. A leader whose clock is further behind runs old periods again.
const PERIODS_KEPT: u32 = 100;

/// The record of one period, which may not be stored yet.
pub(super) struct Record<'a, T> {
    store: &'a T,
    labels: &'a Labels,
    claim: Claim,
}

impl<'a, T: Store> Record<'a, T> {
    /// The key and the owner are a stored format: if either changes, an upgrade runs a job again.
    pub(super) fn new(store: &'a T, labels: &'a Labels, period: Period) -> Self {
        let key = Hasher::new("periodic job")
            .part(labels.name_ref().as_bytes())
            .part(&period.start.to_be_bytes())
            .part(&period.end.to_be_bytes());
        let hash = Fingerprint::hashed(key);
        let length = Duration::from_secs(period.end.saturating_sub(period.start));
        let claim = Claim {
            key: StoreKey::from_bytes(*hash.as_bytes()),
            fingerprint: hash,
            // All leaders are one owner. So a claim never waits for a former leader, and its lease
            // has no effect.
            owner: Owner::from_number(1),
            lease: Duration::from_secs(1),
            retention: length.saturating_mul(PERIODS_KEPT),
            on_lapse: OnLeaseExpired::TakeOver,
            store_down: StoreDown::Refuse,
        };
        Self {
            store,
            labels,
            claim,
        }
    }

    /// Returns true if the record is stored. Waits while the store fails.
    pub(super) async fn exists(&self) -> bool {
        let read = || async {
            match self.store.claim(&self.claim).await.map_err(Into::into)? {
                Claimed::Done(_) => Ok(true),
                Claimed::Acquired { .. } => Ok(false),
                Claimed::Full => Err("the store is full".into()),
                other => Err(format!("the key was not granted: {other:?}").into()),
            }
        };
        self.retry(read).await
    }

    /// Stores the record. Waits while the store fails.
    pub(super) async fn insert(&self) {
        let write = || async {
            let done = Stored::Tombstone(Tombstone::ByHandler);
            let finished = self.store.finish(&self.claim, done).await;
            match finished.map_err(Into::into)? {
                Fenced::Applied => Ok(()),
                other => Err(format!("the record was not stored: {other:?}").into()),
            }
        };
        self.retry(write).await;
    }

    async fn retry<R, F>(&self, call: impl Fn() -> F) -> R
    where
        F: Future<Output = Result<R, BoxError>>,
    {
        let outage = OutageLog::new();
        loop {
            match timeout(STORE_TIMEOUT, call()).await {
                Ok(Ok(response)) => return response,
                Ok(Err(error)) => outage.failed(self.labels, "the store failed", &Causes(&*error)),
                Err(_) => outage.failed(self.labels, "the store failed", &"the call timed out"),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
