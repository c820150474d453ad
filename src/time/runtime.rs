//! Finds the tokio runtime. If there is none, it panics with the name of the layer that needs it.

use std::cell::Cell;

use tokio::runtime::Handle;

thread_local! {
    /// True once a runtime was found on this thread. `Handle::try_current` changes a reference
    /// count that all threads share.
    static SEEN: Cell<bool> = const { Cell::new(false) };
}

/// Checks that there is a runtime, before a timer is made.
///
/// # Panics
/// If there is none.
#[inline]
pub(crate) fn needed_by(layer: &'static str) {
    if SEEN.try_with(Cell::get) != Ok(true) {
        drop(current(layer));
        SEEN.set(true);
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
