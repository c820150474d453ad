//! Lets a timeout learn that a tonic channel is not ready, whichever layers are between them.

use std::cell::Cell;

use crate::thread_local;

thread_local! {
    static IS_CHANNEL_PENDING: Cell<bool> = const { Cell::new(false) };
}

/// Reports that the channel itself has returned `Pending` from `poll_ready`.
#[cfg(feature = "tonic")]
pub(crate) fn report_pending_channel() {
    IS_CHANNEL_PENDING.set(true);
}

/// Runs `poll_ready`. Also returns true if it has reached a channel that is not ready.
///
/// The report stays set, because an outer timeout may read it too. Each reader clears it first.
#[inline]
pub(crate) fn watch_channel<T>(poll_ready: impl FnOnce() -> T) -> (T, bool) {
    thread_local::with(&IS_CHANNEL_PENDING, |it| it.set(false));
    let polled = poll_ready();
    (polled, thread_local::with(&IS_CHANNEL_PENDING, Cell::get))
}
