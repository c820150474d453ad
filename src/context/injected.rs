//! Lets a cache detect that a response came from an injected fault. It uses a task-local, so it
//! works for responses of any type.

use std::cell::Cell;

tokio::task_local! {
    static WAS_INJECTED: Cell<bool>;
}

/// Runs `future`, and also returns whether a response was injected inside it.
pub(crate) async fn watch<F: Future>(future: F) -> (F::Output, bool) {
    let watched = async { (future.await, WAS_INJECTED.with(Cell::get)) };
    WAS_INJECTED.scope(Cell::new(false), watched).await
}

/// Reports an injected response to the [`watch`] around the current poll, if there is one.
pub(crate) fn report() {
    let _ = WAS_INJECTED.try_with(|seen| seen.set(true));
}
