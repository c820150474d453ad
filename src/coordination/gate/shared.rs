//! State that the clones of a gate share, and the task that records a term.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::pin::pin;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::coordination::{FencingToken, StoreError, TokenRecord, TokenStore};
use crate::sync::{Lock, poll_notified, wake};

use super::GateError;
use super::state::{GateState, RecordStep};

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) state: Lock<GateState>,
    store: Option<Arc<dyn TokenStore>>,
    changed: Notify,
}

impl Shared {
    pub(super) fn new(state: GateState, store: Option<Arc<dyn TokenStore>>) -> Self {
        Self {
            state: Lock::new(state),
            store,
            changed: Notify::new(),
        }
    }

    /// Wakes the waiting callers. Must be called without the lock.
    pub(super) fn wake_all(&self) {
        wake(|| self.changed.notify_waiters());
    }

    /// Raises the highest token seen to `token`. Waits until its term is recorded and `take`
    /// returns a value.
    pub(super) async fn wait<T>(
        self: &Arc<Self>,
        token: FencingToken,
        take: impl Fn(&mut GateState) -> Option<T>,
    ) -> Result<T, GateError> {
        let (is_raised, failures) = {
            let mut state = self.state.lock();
            (state.raise(token)?, state.failures)
        };
        if is_raised {
            self.wake_all();
        }
        // The caller counts as waiting from its first wait on.
        let mut is_counted = DropGuard::new(false, |is_counted| {
            if is_counted {
                let mut state = self.state.lock();
                state.waiting = state.waiting.saturating_sub(1);
            }
        });
        loop {
            // Created before the state is read, so that no later change is missed.
            let mut changed = pin!(self.changed.notified());
            let step = {
                let mut state = self.state.lock();
                let step = state.next_record_step(token, failures)?;
                if step == RecordStep::Done
                    && let Some(taken) = take(&mut state)
                {
                    return Ok(taken);
                }
                if !*is_counted {
                    state.waiting = state.waiting.saturating_add(1);
                    *is_counted = true;
                }
                step
            };
            if step == RecordStep::Write {
                TermWrite::new(Arc::clone(self), token).start();
            }
            poll_fn(|cx| poll_notified(changed.as_mut(), cx)).await;
        }
    }
}

/// A running write of a term to the token store. Dropping it stores its result and wakes the
/// waiting callers. This also happens if the store panics, or if the runtime shuts down before the
/// write has started.
#[derive(Debug)]
struct TermWrite {
    shared: Arc<Shared>,
    token: FencingToken,
    result: Result<(), StoreError>,
}

impl TermWrite {
    fn new(shared: Arc<Shared>, token: FencingToken) -> Self {
        Self {
            shared,
            token,
            result: Err(StoreError::Failed),
        }
    }

    /// Runs the write on a blocking thread, or on the current thread outside of a runtime.
    fn start(self) {
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(|| self.run())),
            Err(_) => self.run(),
        }
    }

    fn run(mut self) {
        let record = TokenRecord {
            token: self.token,
            owner: None,
        };
        if let Some(store) = &self.shared.store {
            self.result = store.record(record);
        }
    }
}

impl Drop for TermWrite {
    fn drop(&mut self) {
        let result = std::mem::replace(&mut self.result, Ok(()));
        self.shared.state.lock().finish_write(self.token, result);
        self.shared.wake_all();
    }
}
