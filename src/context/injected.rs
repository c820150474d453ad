//! Lets a cache detect that a response came from an injected fault. It uses a task-local, so it
//! works for responses of any type.

use std::cell::Cell;

tokio::task_local! {
    static SEEN: Cell<bool>;
}

/// Runs `future`, and also returns whether a response was injected inside it.
pub(crate) async fn watch<F: Future>(future: F) -> (F::Output, bool) {
    let watched = async { (future.await, SEEN.with(Cell::get)) };
    SEEN.scope(Cell::new(false), watched).await
}

/// Reports an injected response to the [`watch`] around the current poll, if there is one.
pub(crate) fn report() {
    let _ = SEEN.try_with(|seen| seen.set(true));
}
