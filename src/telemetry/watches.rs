//! Warns if a watch of the settings has ended with its runtime, while its stacks are still in use.
//!
//! A clean shutdown also ends the runtime, and may leave the watch and the stacks in statics. So
//! the warning waits for proof: a later call, on a runtime that is still running.

use std::future::pending;
use std::sync::{Arc, Weak};

use tokio::runtime::Handle;

use crate::sync::{Lock, Toggle};
use crate::value::Name;

use super::{Labels, warning};

/// The watches of one registry.
#[derive(Debug)]
pub(crate) struct Watches {
    /// Lets a call skip the lock. It changes only under the lock.
    needs_check: Toggle,
    /// A watch is dead here once the user has dropped it.
    list: Lock<Vec<Weak<WatchState>>>,
}

/// The state of one watch. Only the user's handle keeps it alive.
#[derive(Debug)]
pub(crate) struct WatchState {
    source: Name,
    has_ended: Toggle,
}

impl Watches {
    /// Adds a watch. It replaces the ended watches of the same source.
    pub(crate) fn add(&self, source: Name) -> Arc<WatchState> {
        let mut list = self.list.lock();
        list.retain(|watch| {
            watch
                .upgrade()
                .is_some_and(|it| it.source != source || !it.has_ended.is_on())
        });
        let has_ended = Toggle::new(false);
        let watch = Arc::new(WatchState { source, has_ended });
        list.push(Arc::downgrade(&watch));
        watch
    }

    /// Records that the runtime has dropped the task of `watch`.
    pub(crate) fn record_end(&self, watch: &WatchState) {
        let _list = self.list.lock();
        watch.has_ended.turn(true);
        self.needs_check.turn(true);
    }

    pub(crate) fn needs_check(&self) -> bool {
        self.needs_check.is_on()
    }

    /// Warns once of each source whose watches have all ended.
    #[cold]
    #[inline(never)]
    pub(super) fn record_call(&self) {
        if !self.needs_check() || !is_runtime_running() {
            return;
        }
        for watch in self.take_ended() {
            warning(
                &Labels::new("registry", watch.source.clone()),
                "settings are no longer reloaded, because the runtime of their watch has ended",
                format_args!("start the watch on a runtime that lives as long as the stacks"),
            );
        }
    }

    fn take_ended(&self) -> Vec<Arc<WatchState>> {
        let mut list = self.list.lock();
        self.needs_check.turn(false);
        let all = list.iter().filter_map(Weak::upgrade);
        let (mut ended, running): (Vec<_>, Vec<_>) = all.partition(|it| it.has_ended.is_on());
        *list = running.iter().map(Arc::downgrade).collect();
        ended.retain(|watch| running.iter().all(|other| other.source != watch.source));
        ended
    }
}

impl Default for Watches {
    fn default() -> Self {
        Self {
            needs_check: Toggle::new(false),
            list: Lock::default(),
        }
    }
}

/// Returns false during a shutdown, in which other threads can still make calls. The runtime then
/// cancels a new task at once.
fn is_runtime_running() -> bool {
    Handle::try_current().is_ok_and(|runtime| {
        let probe = runtime.spawn(pending::<()>());
        let is_running = !probe.is_finished();
        probe.abort();
        is_running
    })
}
