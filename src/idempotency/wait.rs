//! Waits for the result of another request with the same key.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Kind;
use crate::sync::Lock;
use crate::time::{self, Instant};
use crate::value::Rng;

use super::execution::{ClaimReply, send_claim};
use super::rejection::RejectReason;
use super::shared::Shared;
use super::{Claim, IdempotencyConfig, Store, StoreKey};

/// The number of waiting duplicates, in total and for each key.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    state: Lock<State>,
}

#[derive(Debug, Default)]
struct State {
    total: u32,
    by_key: HashMap<StoreKey, u32>,
}

impl Waiters {
    pub(super) fn count(&self) -> u32 {
        self.state.lock().total
    }
}

impl State {
    /// Adds a waiter, and returns false if a limit is reached.
    fn enter(&mut self, key: StoreKey, per_key_max: u32, total_max: u32) -> bool {
        let for_key = self.by_key.get(&key).copied().unwrap_or(0);
        if self.total >= total_max || for_key >= per_key_max {
            return false;
        }
        self.by_key.insert(key, for_key.saturating_add(1));
        self.total = self.total.saturating_add(1);
        true
    }

    fn leave(&mut self, key: StoreKey) {
        self.total = self.total.saturating_sub(1);
        if let Entry::Occupied(mut for_key) = self.by_key.entry(key) {
            *for_key.get_mut() = for_key.get().saturating_sub(1);
            if *for_key.get() == 0 {
                for_key.remove();
            }
        }
    }
}

/// The permit of a waiting duplicate. Dropping it releases the permit.
struct WaiterPermit<T> {
    shared: Arc<Shared<T>>,
    key: StoreKey,
}

impl<T> WaiterPermit<T> {
    fn take(shared: &Arc<Shared<T>>, key: StoreKey, config: &IdempotencyConfig) -> Option<Self> {
        let mut state = shared.waiters.state.lock();
        let entered = state.enter(key, config.waiters_per_key, config.waiters);
        drop(state);
        entered.then(|| {
            shared.metrics.waiting.increment(1.0);
            let shared = Arc::clone(shared);
            Self { shared, key }
        })
    }
}

impl<T> Drop for WaiterPermit<T> {
    fn drop(&mut self) {
        self.shared.waiters.state.lock().leave(self.key);
        self.shared.metrics.waiting.decrement(1.0);
    }
}

/// The upper bound of the first random wait between two claims, if the store signals no change. The
/// bound doubles after each wait, up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The shortest wait between two claims. It limits the load if the store signals changes all the
/// time.
const WAIT_MIN: Duration = Duration::from_millis(5);

/// A duplicate that waits for a result.
pub(super) struct DuplicateWait<'a, T> {
    pub(super) shared: &'a Arc<Shared<T>>,
    pub(super) claim: &'a Claim,
    pub(super) config: &'a IdempotencyConfig,
    pub(super) rng: &'a Rng,
}

impl<T: Store> DuplicateWait<'_, T> {
    /// Claims the key repeatedly until the store no longer returns `InFlight`. So if the first
    /// request releases the key, the one waiter that wins the claim runs.
    ///
    /// # Errors
    /// If the limit of waiters or the maximum wait is reached, or if the store does not respond. A
    /// waiter is rejected then even with `StoreDown::Run`, because it would run concurrently with
    /// the first request.
    pub(super) async fn wait(
        self,
        max: Duration,
        mut lease_left: Duration,
    ) -> Result<ClaimReply<T>, RejectReason> {
        let key = self.claim.key;
        let Some(_permit) = WaiterPermit::take(self.shared, key, self.config) else {
            return Err(RejectReason::temporary(Kind::TooManyWaiters));
        };
        let ends = time::after(time::now(), max);
        let mut backoff = BACKOFF_MIN;
        loop {
            let now = time::now();
            if ends.is_some_and(|ends| ends <= now) {
                return Err(RejectReason::in_flight());
            }
            // The jitter spreads the claims. The lease cannot expire before `lease_left` has
            // passed, unless the store signals a change.
            let jittered = self.rng.duration(WAIT_MIN..=backoff);
            let wait = jittered.min(lease_left).max(WAIT_MIN);
            self.wait_for_change(now, wait, ends).await;
            backoff = backoff.saturating_mul(2).min(BACKOFF_MAX);

            let claiming = send_claim(self.shared, self.claim, self.config);
            let reply = match ends {
                Some(ends) => tokio::time::timeout_at(ends, claiming).await,
                None => Ok(claiming.await),
            };
            match reply {
                Ok(ClaimReply::InFlight(left)) => lease_left = left,
                Ok(ClaimReply::NoReply(_, cause)) => {
                    return Err(RejectReason::temporary(Kind::StoreUnavailable).because(cause));
                }
                Ok(reply) => return Ok(reply),
                Err(_) => return Err(RejectReason::in_flight()),
            }
        }
    }

    /// Waits until the store signals a change of the key, for at least [`WAIT_MIN`] and at most
    /// `wait`. The wait also stops at `ends`, even if the store does not respond.
    async fn wait_for_change(&self, now: Instant, wait: Duration, ends: Option<Instant>) {
        let earliest = time::sooner(time::after(now, WAIT_MIN), ends);
        let latest = time::sooner(time::after(now, wait), ends);
        let changed = self.shared.store.changed(&self.claim.key, wait);
        // Both are close to `now`, so neither overflows to `None`.
        if let (Some(earliest), Some(latest)) = (earliest, latest) {
            let _ = tokio::time::timeout_at(latest, changed).await;
            tokio::time::sleep_until(earliest).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> StoreKey {
        StoreKey::from_bytes([number; 32])
    }

    #[test]
    fn waiters_are_limited_per_key_and_in_total() {
        let mut state = State::default();
        assert!(!state.enter(key(0), 0, 9) && !state.enter(key(0), 9, 0));
        assert!(state.by_key.is_empty());

        assert!(state.enter(key(0), 2, 3) && state.enter(key(0), 2, 3));
        assert!(!state.enter(key(0), 2, 3), "two already wait for this key");
        assert!(state.enter(key(1), 2, 3));
        assert!(!state.enter(key(2), 2, 3), "three already wait in total");
        assert_eq!(state.by_key.len(), 2, "a rejected waiter leaves no entry");

        state.leave(key(0));
        assert!(state.enter(key(2), 2, 3));
        for left in [0, 1, 2] {
            state.leave(key(left));
        }
        assert!(state.by_key.is_empty());
        assert_eq!(state.total, 0);
    }

    #[test]
    fn largest_limits_admit_a_waiter() {
        let mut state = State::default();
        assert!(state.enter(key(0), u32::MAX, u32::MAX));
    }
}
