//! Runs the task of a watch, which polls a settings file for changes.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::sleep;

use crate::stack::Registry;
use crate::telemetry::WatchState;
use crate::value::Name;

use super::document::Origin;
use super::text::{self, Contents};

/// The time between two reads of the file.
const PERIOD: Duration = Duration::from_secs(5);

/// The time for which a changed file must stay the same. Some programs empty a file, and then write
/// it.
const DEBOUNCE: Duration = Duration::from_millis(250);

/// Applies a settings file whenever it changes; created by [`Registry::watch`].
#[derive(Debug)]
#[must_use = "dropping it stops the watch"]
pub struct FileWatch {
    task: AbortHandle,
    /// `None` only during the drop.
    state: Option<Arc<WatchState>>,
}

impl FileWatch {
    pub(super) fn start(registry: &Registry, path: PathBuf) -> Self {
        let source = path.display().to_string();
        registry.spawn_watch(source.into(), watch(registry.clone(), path))
    }
}

impl Drop for FileWatch {
    fn drop(&mut self) {
        // Dropped first, so that the end of the task causes no warning.
        self.state = None;
        self.task.abort();
    }
}

impl Registry {
    /// Runs `watch` until the result is dropped. If the runtime ends first, the next call of a
    /// stack logs a warning. It is public only for `mainstay-etcd`.
    #[doc(hidden)]
    pub fn spawn_watch(
        &self,
        source: Name,
        watch: impl Future<Output = ()> + Send + 'static,
    ) -> FileWatch {
        let runtime = tokio::runtime::Handle::current();
        let state = self.watches.add(source);
        let mut guard = TaskGuard {
            registry: self.clone(),
            state: Arc::downgrade(&state),
        };
        let task = runtime.spawn(async move {
            watch.await;
            guard.disarm();
        });
        FileWatch {
            task: task.abort_handle(),
            state: Some(state),
        }
    }
}

/// Records that the runtime has dropped the task of a watch which the user still holds.
struct TaskGuard {
    registry: Registry,
    state: Weak<WatchState>,
}

impl TaskGuard {
    fn disarm(&mut self) {
        self.state = Weak::new();
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let Some(state) = self.state.upgrade().filter(|_| !thread::panicking()) else {
            return;
        };
        self.registry.watches.record_end(&state);
        for stack in self.registry.stacks() {
            stack.report_calls_to(&self.registry.watches);
        }
    }
}

async fn watch(registry: Registry, path: PathBuf) {
    let origin = Origin::File(path.clone());
    loop {
        let mut contents = read(&path).await;
        while !registry.has_seen(&origin, &contents) {
            sleep(DEBOUNCE).await;
            let again = read(&path).await;
            if again == contents {
                registry.reload(&origin, again);
                break;
            }
            contents = again;
        }
        sleep(PERIOD).await;
    }
}

/// Reads the file on a thread that may block.
async fn read(path: &Path) -> Contents {
    let path = path.to_owned();
    let contents = spawn_blocking(move || text::read(&path)).await;
    contents.unwrap_or_else(|error| Err(error.to_string()))
}
