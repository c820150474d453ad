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
const SENDERS: usize = 8;
/// The pause after a slow update. It doubles with each failure, up to the second value.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pace of one kind of updates.
#[derive(Debug)]
pub(in crate::idempotency) struct Pace {
    kind: Updates,
    senders: Semaphore,
    /// Zero while the store responds quickly.
    pause: Lock<Duration>,
    /// The end of the last pause. The only update that is under way holds this.
    paused_until: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::idempotency) enum Updates {
    Results,
    Releases,
}

/// The right to send one update.
pub(super) struct Turn<'a> {
    pace: &'a Pace,
    paused_until: Option<MutexGuard<'a, Option<Instant>>>,
    _sender: SemaphorePermit<'a>,
}

#[derive(Clone, Copy)]
enum Response {
    /// A result was accepted, however long that took.
    Stored,
    Quick,
    Slow,
    Failed,
}

impl Pace {
    pub(in crate::idempotency) fn new(kind: Updates) -> Self {
        let senders = match kind {
            // Each result holds the permit of its execution, which limits their number.
            Updates::Results => Semaphore::MAX_PERMITS,
            Updates::Releases => SENDERS,
        };
        Self {
            kind,
            senders: Semaphore::new(senders),
            pause: Lock::new(Duration::ZERO),
            paused_until: Mutex::new(None),
        }
    }

    pub(super) async fn turn(&self) -> Turn<'_> {
        let Ok(sender) = self.senders.acquire().await else {
            unreachable!("the semaphore is never closed");
        };
        let paused_until = self.paused_until.lock().await;
        let is_paced = !self.pause.lock().is_zero();
        if let Some(until) = paused_until.filter(|_| is_paced) {
            sleep_until("idempotency", until).await;
        }
        Turn {
            pace: self,
            paused_until: is_paced.then_some(paused_until),
            _sender: sender,
        }
    }
}

impl Turn<'_> {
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
        let result = Box::pin(sent.call_in_turn(update)).await;
        let now = time::now();
        let took = now.saturating_duration_since(sent_at);
        let timeout = sent.config.store_timeout;
        // New requests wait in the same queues, so they are then close to their timeout. Beyond it,
        // a pause would not save them.
        let is_slow = fraction(timeout, 2) < took && took <= timeout;
        let response = match result {
            Ok(_) if self.pace.kind == Updates::Results => Response::Stored,
            Ok(_) if is_slow => Response::Slow,
            Ok(_) => Response::Quick,
            Err(_) => Response::Failed,
        };
        let mut pause = self.pace.pause.lock();
        *pause = next_pause(*pause, response);
        if let Some(until) = self.paused_until.as_deref_mut() {
            *until = time::after(now, *pause);
        }
        result
    }
}

fn next_pause(pause: Duration, response: Response) -> Duration {
    match response {
        Response::Stored => Duration::ZERO,
        Response::Quick if pause <= PAUSE_MIN => Duration::ZERO,
        Response::Quick | Response::Slow => PAUSE_MIN,
        Response::Failed => pause.saturating_mul(2).clamp(PAUSE_MIN, PAUSE_MAX),
    }
}
