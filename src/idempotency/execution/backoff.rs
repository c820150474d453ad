//! Paces the updates that are sent in the background.
//!
//! A store that fails gets one update at a time, with a pause after each. Releases also yield to
//! new requests when the store is slow. Results do not, because their leases are running out.

use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard, Semaphore, SemaphorePermit};

use crate::idempotency::Store;
use crate::idempotency::shared::Cause;
use crate::sync::Lock;
use crate::time::{self, Instant, sleep_until};

use super::guard::SentClaim;
use super::lease::fraction;

/// The most releases that are sent at once.
const CONCURRENT_RELEASES_MAX: usize = 8;
/// The pause after a slow update. It doubles with each failure, up to the second value.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pace of one kind of updates.
#[derive(Debug)]
pub(in crate::idempotency) struct UpdateBackoff {
    kind: UpdateKind,
    slots: Semaphore,
    /// Zero while the store responds quickly.
    pause: Lock<Duration>,
    /// The end of the last pause. The only update that is under way holds this.
    paused_until: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::idempotency) enum UpdateKind {
    Results,
    Releases,
}

/// The right to send one update.
pub(super) struct SendPermit<'a> {
    backoff: &'a UpdateBackoff,
    paused_until: Option<MutexGuard<'a, Option<Instant>>>,
    _slot: SemaphorePermit<'a>,
}

#[derive(Clone, Copy)]
enum ResponseKind {
    /// A result was accepted, however long that took.
    Stored,
    Quick,
    Slow,
    Failed,
}

impl UpdateBackoff {
    pub(in crate::idempotency) fn new(kind: UpdateKind) -> Self {
        let slots = match kind {
            // Each result holds the permit of its execution, which limits their number.
            UpdateKind::Results => Semaphore::MAX_PERMITS,
            UpdateKind::Releases => CONCURRENT_RELEASES_MAX,
        };
        Self {
            kind,
            slots: Semaphore::new(slots),
            pause: Lock::new(Duration::ZERO),
            paused_until: Mutex::new(None),
        }
    }

    pub(super) async fn acquire(&self) -> SendPermit<'_> {
        let Ok(slot) = self.slots.acquire().await else {
            unreachable!("the semaphore is never closed");
        };
        let paused_until = self.paused_until.lock().await;
        let is_backing_off = !self.pause.lock().is_zero();
        if let Some(until) = paused_until.filter(|_| is_backing_off) {
            sleep_until("idempotency", until).await;
        }
        SendPermit {
            backoff: self,
            paused_until: is_backing_off.then_some(paused_until),
            _slot: slot,
        }
    }
}

impl SendPermit<'_> {
    /// Sends an update of the claim.
    pub(super) async fn send<F, R, E>(
        mut self,
        sent: &SentClaim<impl Store>,
        update: impl Fn() -> F,
    ) -> Result<R, Cause>
    where
        F: Future<Output = Result<R, E>>,
        E: Into<tower::BoxError>,
    {
        let sent_at = time::now();
        // Boxed, because the future of a store is large and most updates are waiting.
        let result = Box::pin(sent.call_excluding_queue_time(update)).await;
        let now = time::now();
        let took = now.saturating_duration_since(sent_at);
        let timeout = sent.config.store_timeout;
        // New requests wait in the same queues, so they are then close to their timeout. Beyond it,
        // a pause would not save them.
        let is_slow = fraction(timeout, 2) < took && took <= timeout;
        let response = match result {
            Ok(_) if self.backoff.kind == UpdateKind::Results => ResponseKind::Stored,
            Ok(_) if is_slow => ResponseKind::Slow,
            Ok(_) => ResponseKind::Quick,
            Err(_) => ResponseKind::Failed,
        };
        let mut pause = self.backoff.pause.lock();
        *pause = next_pause(*pause, response);
        if let Some(until) = self.paused_until.as_deref_mut() {
            *until = time::after(now, *pause);
        }
        result
    }
}

fn next_pause(pause: Duration, response: ResponseKind) -> Duration {
    match response {
        ResponseKind::Stored => Duration::ZERO,
        ResponseKind::Quick if pause <= PAUSE_MIN => Duration::ZERO,
        ResponseKind::Quick | ResponseKind::Slow => PAUSE_MIN,
        ResponseKind::Failed => pause.saturating_mul(2).clamp(PAUSE_MIN, PAUSE_MAX),
    }
}
