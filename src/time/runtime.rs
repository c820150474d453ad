//! Finds the tokio runtime. If there is none, it panics with the name of the layer that needs it.

use std::cell::Cell;

use tokio::runtime::Handle;

use crate::thread_local;

thread_local! {
    /// True once a runtime was found on this thread. Cached, because `Handle::try_current` changes
    /// a reference count that all threads share.
    static HAS_RUNTIME: Cell<bool> = const { Cell::new(false) };
}

/// Checks that there is a runtime, before a timer is made.
///
/// # Panics
/// If there is none.
#[inline]
pub(crate) fn assert_present_for(layer: &'static str) {
    if !thread_local::with(&HAS_RUNTIME, Cell::get) {
        drop(current(layer));
        HAS_RUNTIME.set(true);
    }
}

/// Returns the current runtime.
///
/// # Panics
/// If there is none.
#[expect(clippy::panic, reason = "nothing would ever wake the call")]
pub(crate) fn current(layer: &'static str) -> Handle {
    Handle::try_current().unwrap_or_else(|_| {
        panic!(
            "mainstay, {layer}: there is no tokio runtime, and a call has to wait; \
             make it inside of `Runtime::block_on` or `#[tokio::main]`"
        )
    })
}
