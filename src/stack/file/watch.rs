//! Polls a settings file for changes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::sleep;

use crate::stack::Registry;
use crate::time::runtime;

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
}

impl FileWatch {
    pub(super) fn start(registry: Registry, path: PathBuf) -> Self {
        let task = runtime::current("registry").spawn(watch(registry, path));
        Self {
            task: task.abort_handle(),
        }
    }
}

impl Drop for FileWatch {
    fn drop(&mut self) {
        self.task.abort();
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
