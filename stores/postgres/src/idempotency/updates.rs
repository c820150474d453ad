//! Tracks how long each running renewal, finish or release has waited for the pool.

use std::collections::BTreeMap;

use mainstay::idempotency::Claim;
use parking_lot::Mutex;

use crate::operation::PoolTime;

use super::recent::{Id, id};

/// The running update of each claim.
///
/// Two updates of one claim share an entry. The slower one then gets no extra time for its wait,
/// and ends at the `store_timeout`.
#[derive(Debug, Default)]
pub(super) struct Updates(Mutex<BTreeMap<Id, PoolTime>>);

/// An update that is listed until this value is dropped.
pub(super) struct Update<'a> {
    updates: &'a Updates,
    id: Id,
    pub(super) pool_time: PoolTime,
}

impl Updates {
    pub(super) fn begin(&self, claim: &Claim) -> Update<'_> {
        let id = id(claim);
        let pool_time = PoolTime::default();
        self.0.lock().insert(id, pool_time.clone());
        Update {
            updates: self,
            id,
            pool_time,
        }
    }

    pub(super) fn pool_time(&self, claim: &Claim) -> Option<PoolTime> {
        self.0.lock().get(&id(claim)).cloned()
    }
}

impl Drop for Update<'_> {
    fn drop(&mut self) {
        self.updates.0.lock().remove(&self.id);
    }
}
