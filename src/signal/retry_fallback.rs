//! A retry reports each resend. A fallback then knows that the last error does not prove that
//! nothing has run.

use std::cell::Cell;

thread_local! {
    static RESENDS: Cell<u32> = const { Cell::new(0) };
}

/// Records that a request is sent again after an attempt that may have run.
pub(crate) fn count_resend() {
    RESENDS.set(RESENDS.get().wrapping_add(1));
}

/// Returns the count of [`count_resend`] on this thread. If it changes during the poll of a call,
/// the call's last error does not prove that its request has not run.
pub(crate) fn resends() -> u32 {
    RESENDS.get()
}
