//! Signals a running shutdown to `RespondLayer`, which then adds `Connection: close` over HTTP/1.
//!
//! A TCP load balancer reroutes only new connections. If the server closed an open connection
//! without this header, the client could be sending its next request at that moment.
//!
//! A server has no link to the shutdown that runs it, so the process has one list of notices.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::sync::{Lock, Toggle};

/// One notice for each running shutdown: the ids of that shutdown's registries.
static NOTICES: Mutex<Vec<Arc<[usize]>>> = Mutex::new(Vec::new());

/// True while the list has a notice. At other times, a response takes no lock.
static HAS_NOTICES: Toggle = Toggle::new(false);

/// The ids of the registries that list a server's stack. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registries(Arc<Lock<Vec<usize>>>);

impl Registries {
    pub(crate) fn add(&self, id: usize) {
        let mut ids = self.0.lock();
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
}

/// Marks a shutdown as running, until this value is dropped.
#[derive(Debug)]
pub(crate) struct ShutdownNotice(Arc<[usize]>);

impl ShutdownNotice {
    pub(crate) fn start(registries: Arc<[usize]>) -> Self {
        let mut notices = notices();
        notices.push(Arc::clone(&registries));
        HAS_NOTICES.turn(true);
        Self(registries)
    }
}

impl Drop for ShutdownNotice {
    fn drop(&mut self) {
        let mut notices = notices();
        if let Some(index) = notices.iter().position(|notice| *notice == self.0) {
            notices.swap_remove(index);
        }
        HAS_NOTICES.turn(!notices.is_empty());
    }
}

/// Returns true if a running shutdown applies to a layer in these registries. It applies unless the
/// shutdown and the layer both have registries, and have none in common.
#[inline]
pub(super) fn is_shutting_down(registries: Option<&Registries>) -> bool {
    if !HAS_NOTICES.is_on() {
        return false;
    }
    let own = registries.map_or_else(Vec::new, |registries| registries.0.lock().clone());
    let applies = |notice: &Arc<[usize]>| {
        own.is_empty() || notice.is_empty() || own.iter().any(|id| notice.contains(id))
    };
    notices().iter().any(applies)
}

fn notices() -> MutexGuard<'static, Vec<Arc<[usize]>>> {
    NOTICES.lock().unwrap_or_else(PoisonError::into_inner)
}
