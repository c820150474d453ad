//! A task that runs for as long as its balancer exists.

use std::pin::Pin;
use std::sync::OnceLock;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use crate::sync::Lock;

pub(super) type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The background task for DNS lookups or for active checks, if any. Dropping this aborts the task.
#[derive(Default)]
pub(super) struct Task {
    work: OnceLock<Box<dyn Fn() -> BoxFuture<()> + Send + Sync>>,
    running: Lock<Option<AbortHandle>>,
}

impl Task {
    /// Sets the work of the task, unless it is already set.
    pub(super) fn define(&self, work: impl Fn() -> BoxFuture<()> + Send + Sync + 'static) {
        self.work.get_or_init(|| Box::new(work));
    }

    pub(super) fn is_defined(&self) -> bool {
        self.work.get().is_some()
    }

    /// Starts the task unless it is running. Calls through the balancer invoke this again, because
    /// a balancer can be created outside a runtime, or outlive one.
    pub(super) fn start(&self) {
        if let (Some(work), Ok(runtime)) = (self.work.get(), Handle::try_current()) {
            let mut running = self.running.lock();
            if running.as_ref().is_none_or(AbortHandle::is_finished) {
                *running = Some(runtime.spawn(work()).abort_handle());
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(task) = self.running.lock().take() {
            task.abort();
        }
    }
}
