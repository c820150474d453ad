//! Releases the permit of a response body at its time limit, even if the body is never polled.

use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};

use tokio::runtime::Handle;

use crate::time::{Instant, Timer};

use super::shared_permit::PermitCell;

/// Refers to the permit that a response body holds.
#[derive(Clone, Debug)]
pub(crate) struct BodyPermit(pub(super) Weak<PermitCell>);

impl BodyPermit {
    /// Releases the permit no later than `at`. A server does not poll the body while its connection
    /// is blocked, so the timer's waker releases the permit. This needs no task, and the timer is
    /// dropped when the permit is released.
    pub(crate) fn release_at(&self, at: Instant) {
        let Some(cell) = self.0.upgrade().filter(|_| Handle::try_current().is_ok()) else {
            return;
        };
        let mut timer = Box::pin(Timer::at(at));
        let waker = Waker::from(Arc::new(self.clone()));
        let mut cx = Context::from_waker(&waker);
        if timer.as_mut().poll_fired(&mut cx).is_ready() {
            cell.end_call();
        } else {
            cell.keep_timer(timer);
        }
    }
}

impl Wake for BodyPermit {
    fn wake(self: Arc<Self>) {
        if let Some(cell) = self.0.upgrade() {
            cell.end_call();
        }
    }
}
