//! Carries the status of an error from our classifiers to the retry layer.

use std::cell::Cell;

use crate::thread_local::{CurrentValue, Entered};

thread_local! {
    static SEEN: Cell<Option<RaisedStatus>> = const { Cell::new(None) };
}

/// The status of an error from reqwest's `error_for_status`.
///
/// The retry layer cannot downcast an error that need not be `'static`. Our classifiers can, but a
/// user's wrapper passes on only their `Outcome`.
#[derive(Clone, Copy)]
pub(crate) struct RaisedStatus(Option<u16>);

impl RaisedStatus {
    /// Returns the result of `classify`, and the status that one of our classifiers has seen in it.
    pub(crate) fn seen_by<T>(classify: impl FnOnce() -> T) -> (T, Option<u16>) {
        let _entered = Entered::new(Self(None));
        let outcome = classify();
        (outcome, SEEN.get().and_then(|Self(status)| status))
    }

    /// Reports the status of a client's error, if a retry layer is classifying it.
    pub(crate) fn report(status: impl FnOnce() -> Option<u16>) {
        if SEEN.get().is_some() {
            SEEN.set(Some(Self(status())));
        }
    }
}

impl CurrentValue for RaisedStatus {
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        SEEN.with(then)
    }
}
