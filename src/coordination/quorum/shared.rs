//! Handles messages to an acceptor that is shared by the clones of its service, and requests that
//! wait until its lease is released.

use std::mem::DropGuard;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore, watch};
use tokio::time::timeout;

use crate::coordination::acceptor::LeaseStatus;
use crate::coordination::protocol::{Acceptor, Answer, Message};
use crate::coordination::{Clock, StoreError, TokenStore};
use crate::telemetry::{Causes, Gauge, Labels, warning};
use crate::value::Name;

use super::{AcceptorError, LeaseResponse};

pub(super) type ResponseResult = Result<LeaseResponse, AcceptorError>;

/// The state that the clones of one service share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) resource: Name,
    /// A tokio mutex, because its guard moves to another thread while the disk writes.
    pub(super) state: Arc<Mutex<AcceptorState>>,
    pub(super) store: Arc<dyn TokenStore>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) waiters: Waiters,
    pub(super) labels: Labels,
}

#[derive(Debug)]
pub(super) struct AcceptorState {
    pub(super) acceptor: Acceptor,
    /// The error of the store that made the acceptor fail.
    pub(super) failure: Option<StoreError>,
}

impl AcceptorState {
    /// # Errors
    /// Returns an error if the acceptor has failed.
    pub(super) fn check(&self) -> Result<(), AcceptorError> {
        if self.acceptor.has_failed() {
            return Err(AcceptorError::Failed {
                source: self.failure.clone(),
            });
        }
        Ok(())
    }
}

impl Shared {
    /// Handles the message, unless the lock is taken or a disk write is needed. Then it returns
    /// `None` and changes nothing.
    pub(super) fn try_handle(&self, message: Message) -> Option<ResponseResult> {
        let mut state = self.state.try_lock().ok()?;
        let response = self.handle_without_write(&mut state, message);
        let frees_lease = self.frees_lease(&state, message);
        drop(state);
        if frees_lease {
            self.waiters.wake_all();
        }
        response
    }

    /// Handles the message, and waits for the lock and the disk if necessary. If the future is
    /// dropped before the write begins, nothing has changed. After that, dropping it does not stop
    /// the write.
    pub(super) async fn handle_in_order(self: Arc<Self>, message: Message) -> ResponseResult {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        if let Some(response) = self.handle_without_write(&mut state, message) {
            let frees_lease = self.frees_lease(&state, message);
            drop(state);
            if frees_lease {
                self.waiters.wake_all();
            }
            return response;
        }
        match Handle::try_current() {
            Ok(runtime) => {
                let writing =
                    runtime.spawn_blocking(move || self.handle_with_write(state, message));
                writing.await.unwrap_or(Err(AcceptorError::Stopped))
            }
            // Without a tokio runtime there are no threads for blocking work.
            Err(_) => self.handle_with_write(state, message),
        }
    }

    fn handle_without_write(
        &self,
        state: &mut AcceptorState,
        message: Message,
    ) -> Option<ResponseResult> {
        if let Err(error) = state.check() {
            return Some(Err(error));
        }
        let now = self.clock.now();
        let response = state.acceptor.handle_without_write(message, now)?;
        Some(Ok(response.into()))
    }

    /// Blocks the thread while the disk writes. Cannot be cancelled once it has begun.
    fn handle_with_write(
        &self,
        mut state: OwnedMutexGuard<AcceptorState>,
        message: Message,
    ) -> ResponseResult {
        let now = self.clock.now();
        let AcceptorState { acceptor, failure } = &mut *state;
        let write = match acceptor.handle(message, now) {
            Answer::Silence => return Ok(LeaseResponse::Silence),
            Answer::Reply(reply) => return Ok(LeaseResponse::Reply(reply)),
            Answer::Write(write) => write,
        };
        let record = write.record();
        // A store that panics has failed. Waiting requests must be woken in this case too.
        match catch_unwind(AssertUnwindSafe(|| self.store.record(record))) {
            Ok(Ok(())) => return Ok(LeaseResponse::Reply(write.written())),
            Ok(Err(error)) => *failure = Some(error),
            Err(_) => {}
        }
        let source = failure.clone();
        drop(state);
        self.waiters.wake_all();
        let cause = match &source {
            Some(error) => Causes(error).to_string(),
            None => "the store panicked".to_owned(),
        };
        warning(
            &self.labels,
            "the acceptor has failed",
            format_args!(
                "token {} could not be stored: {cause}; this node does not vote until you open its \
                 store again and create a new acceptor",
                record.token
            ),
        );
        Err(AcceptorError::Failed { source })
    }

    /// Returns true if the message is a release and there is no active lease now. A release that
    /// leaves the lease active does not wake the waiting requests, because there may be many of
    /// them.
    fn frees_lease(&self, state: &AcceptorState, message: Message) -> bool {
        let is_held = || {
            let status = state.acceptor.lease_status(self.clock.now());
            matches!(status, LeaseStatus::Held { .. })
        };
        matches!(message, Message::Release(_)) && !is_held()
    }
}

/// The most requests that can wait at one acceptor. Any further one gets `Silence` at once.
const MAX_WAITING: usize = 256;

#[derive(Debug)]
pub(super) struct Waiters {
    permits: Semaphore,
    changed: watch::Sender<()>,
    waiting: Gauge,
}

impl Waiters {
    pub(super) fn new(labels: &Labels) -> Self {
        Self {
            permits: Semaphore::new(MAX_WAITING),
            changed: watch::Sender::new(()),
            waiting: labels.gauge(
                "mainstay_acceptor_waits",
                "Lease requests that wait at an acceptor.",
            ),
        }
    }

    /// Wakes all waiting requests, so that they check the lease again.
    fn wake_all(&self) {
        self.changed.send_replace(());
    }
}

/// Waits until the lease is released, for at most `within` and the remaining time of the lease. The
/// acceptor's lock is free during the wait.
pub(super) async fn wait(shared: Arc<Shared>, within: Duration) -> ResponseResult {
    if Handle::try_current().is_err() {
        // Without a runtime there is no timer that could end the wait.
        return Ok(LeaseResponse::Silence);
    }
    let Ok(_permit) = shared.waiters.permits.try_acquire() else {
        return Ok(LeaseResponse::Silence);
    };
    shared.waiters.waiting.increment(1.0);
    let _waiting = DropGuard::new(&shared.waiters.waiting, |gauge| gauge.decrement(1.0));
    let response = timeout(within, until_free(&shared)).await;
    response.unwrap_or(Ok(LeaseResponse::Silence))
}

async fn until_free(shared: &Shared) -> ResponseResult {
    // Subscribed before the first check, so that no change is missed.
    let mut changed = shared.waiters.changed.subscribe();
    loop {
        let status = {
            let state = shared.state.lock().await;
            state.check()?;
            state.acceptor.lease_status(shared.clock.now())
        };
        let remaining = match status {
            LeaseStatus::Unknown => return Ok(LeaseResponse::Silence),
            LeaseStatus::Free { promised } => return Ok(LeaseResponse::Free { promised }),
            LeaseStatus::Held { remaining } => remaining,
        };
        // The lease has expired. The waiting node knows this time from its rejected attempt.
        if !matches!(timeout(remaining, changed.changed()).await, Ok(Ok(()))) {
            return Ok(LeaseResponse::Silence);
        }
    }
}
