//! The records of a job in its store.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tower::BoxError;

use crate::idempotency::{
    Claim, Claimed, Fenced, Fingerprint, Hasher, OnLeaseExpired, Owner, Store, StoreDown, StoreKey,
    Stored, Tombstone,
};
use crate::telemetry::{Causes, Labels, OutageLog};

/// No client waits for a job, so there is time for a new connection or a busy pool.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Only the leader calls the store, and an unrecorded run starts again if the leader is lost.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the claim with which every leader reads and writes one record.
///
/// All leaders are one owner, so a claim never waits for a former leader, and its lease has no
/// effect.
pub(super) fn claim(key: Hasher, retention: Duration) -> Claim {
    let hash = Fingerprint::hashed(key);
    Claim {
        key: StoreKey::from_bytes(*hash.as_bytes()),
        fingerprint: hash,
        owner: Owner::from_number(1),
        lease: Duration::from_secs(1),
        retention,
        on_lapse: OnLeaseExpired::TakeOver,
        store_down: StoreDown::Refuse,
    }
}

/// Returns true if `record` is stored. Waits while the store fails.
pub(super) async fn contains(store: &impl Store, labels: &Labels, record: &Claim) -> bool {
    let read = || async {
        match store.claim(record).await.map_err(Into::into)? {
            Claimed::Done(_) => Ok(true),
            Claimed::Acquired { .. } => Ok(false),
            other => Err(format!("the key was not granted: {other:?}").into()),
        }
    };
    retry(labels, read).await
}

/// Stores `record`. Waits while the store fails.
pub(super) async fn insert(store: &impl Store, labels: &Labels, record: &Claim) {
    let write = || async {
        let done = Stored::Tombstone(Tombstone::ByHandler);
        match store.finish(record, done).await.map_err(Into::into)? {
            Fenced::Applied => Ok(()),
            other => Err(format!("the record was not stored: {other:?}").into()),
        }
    };
    retry(labels, write).await;
}

async fn retry<R, F: Future<Output = Result<R, BoxError>>>(
    labels: &Labels,
    call: impl Fn() -> F,
) -> R {
    let outage = OutageLog::new();
    loop {
        match timeout(STORE_TIMEOUT, call()).await {
            Ok(Ok(response)) => return response,
            Ok(Err(error)) => outage.failed(labels, "the store failed", &Causes(&*error)),
            Err(_) => outage.failed(labels, "the store failed", &"the call timed out"),
        }
        sleep(RETRY_INTERVAL).await;
    }
}
