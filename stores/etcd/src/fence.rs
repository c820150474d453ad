//! Transactions that only the present leader can make.

use std::sync::Arc;

use etcd_client::{Client, Txn, TxnResponse};
use mainstay::coordination::FencingToken;
use mainstay::{ConfigError, Name};
use parking_lot::Mutex;

use crate::lock::{Lock, Offset};
use crate::{EtcdConfig, FenceError};

/// Applies transactions to etcd only while the term of their token lasts.
///
/// etcd compares the token with the lock in the same transaction. So a late write of an earlier
/// leader has no effect, whatever any clock shows. Clones share their state.
#[derive(Clone, Debug)]
pub struct Fence {
    lock: Lock,
    offset: Arc<Mutex<Offset>>,
}

impl Fence {
    /// Creates the fence of the lease `name`, in any process. A leader's [`EtcdLease`] also
    /// [has one](crate::EtcdLease::fence).
    ///
    /// # Errors
    /// If `name` is empty, or a setting is out of its range.
    ///
    /// [`EtcdLease`]: crate::EtcdLease
    pub fn new(
        name: impl Into<Name>,
        client: Client,
        config: EtcdConfig,
    ) -> Result<Self, ConfigError> {
        Lock::new(name.into(), client, &config).map(|(lock, _)| Self::of(lock))
    }

    pub(crate) fn of(lock: Lock) -> Self {
        let offset = Arc::default();
        Self { lock, offset }
    }

    /// Applies `txn` if the term of `token` still lasts. `txn` may have its own conditions: the
    /// response shows whether they were met. Its header has the revision, as that of a plain
    /// transaction has.
    ///
    /// With etcd's default limit, `txn` may have 126 operations instead of 128.
    ///
    /// If the client cannot connect to a member, it makes up to four further attempts, normally
    /// with another member. A transaction that may have been applied is never sent again. So it can
    /// still fail if its member hangs, or if a proxy accepts connections for a member that is down.
    ///
    /// # Errors
    /// See [`FenceError`]. After one ttl without a response, the result is unknown.
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction may take effect.
    pub async fn txn(&self, token: FencingToken, txn: Txn) -> Result<TxnResponse, FenceError> {
        loop {
            let seen = *self.offset.lock();
            let found = match self.lock.fenced(token, seen, txn.clone()).await? {
                Ok(response) => return Ok(response),
                Err(found) => found,
            };
            if found.written == seen.written {
                return Err(FenceError::Stale(token));
            }
            // Only a new term changes the offset, so this ends.
            *self.offset.lock() = found;
        }
    }
}
