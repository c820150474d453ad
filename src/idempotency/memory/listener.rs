//! A task that waits for a change of a key.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use crate::idempotency::StoreKey;
use crate::sync::Lock;
use crate::time::Instant;

use super::shard::Shard;

/// Keeps the notifier of one key alive. Dropping the last listener removes the notifier.
#[derive(Debug)]
pub(super) struct KeyListener<'a> {
    shard: &'a Lock<Shard>,
    key: StoreKey,
    notifier: Option<Arc<Notify>>,
    lease_left: Duration,
}

impl<'a> KeyListener<'a> {
    /// Returns the listener, and a future that completes when the key's notifier is triggered. Drop
    /// the future before the listener. Returns `None` if the key has no active lease, because there
    /// is nothing to wait for.
    ///
    /// The check and the registration happen under one lock, which every change takes. So no change
    /// between the caller's claim and the wait is missed.
    pub(super) fn new(
        shard: &'a Lock<Shard>,
        key: StoreKey,
        now: Instant,
    ) -> Option<(Self, OwnedNotified)> {
        let mut locked = shard.lock();
        let (notifier, lease_left) = locked.listen(key, now)?;
        // Receives notifications from now on, even before it is polled.
        let changed = Arc::clone(&notifier).notified_owned();
        drop(locked);
        let listener = Self {
            shard,
            key,
            notifier: Some(notifier),
            lease_left,
        };
        Some((listener, changed))
    }

    /// Returns the time until the lease expires, unless it is renewed.
    pub(super) const fn lease_left(&self) -> Duration {
        self.lease_left
    }
}

impl Drop for KeyListener<'_> {
    fn drop(&mut self) {
        if let Some(notifier) = self.notifier.take() {
            self.shard.lock().stop_listening(&self.key, notifier);
        }
    }
}
