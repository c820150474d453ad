//! The backoff of the results and releases that are sent to the store in the background.
//!
//! A store that fails gets one update at a time, with a pause after each. Releases also back off
//! when the store is slow, to leave its capacity to new requests. Results do not, because they
//! must be stored before their leases expire.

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
/// The pause after a slow update. It doubles with each failure, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The backoff and the concurrency limit that all background updates of one kind share.
#[derive(Debug)]
pub(in crate::idempotency) struct UpdateBackoff {
    kind: UpdateKind,
    slots: Semaphore,
    /// Zero while the store responds quickly.
    pause: Lock<Duration>,
    /// The end of the last pause. While backing off, an update holds this lock until the store
    /// responds or the call fails. So only one update is sent at a time.
    paused_until: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::idempotency) enum UpdateKind {
    Results,
    Releases,
}

/// The permit to send one update.
pub(super) struct SendPermit<'a> {
    backoff: &'a UpdateBackoff,
    paused_until: Option<MutexGuard<'a, Option<Instant>>>,
    _slot: SemaphorePermit<'a>,
}

/// How the store responded to an update. It determines the next pause.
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

    /// Waits for a free slot, and for the end of the current pause.
    pub(super) async fn acquire(&self) -> SendPermit<'_> {
        let Ok(slot) = self.slots.acquire().await else {
            unreachable!("the semaphore is never closed");
        };
        let paused_until = self.paused_until.lock().await;
        let is_backing_off = !self.pause.lock().is_zero();
        if let Some(until) = paused_until.filter(|_| is_backing_off) {
            sleep_until(until).await;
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
        // Boxed, because the future of a store is large, and most background tasks are only waiting
        // for their permit.
        let result = Box::pin(sent.call_excluding_queue_time(update)).await;
        let now = time::now();
        let took = now.saturating_duration_since(sent_at);
        let timeout = sent.config.store_timeout;
        // New requests wait in the same queues. So if an update takes more than half the timeout,
        // they are close to timing out. If it takes more than the timeout, a pause would not help
        // them.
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
