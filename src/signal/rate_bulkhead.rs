//! A rate limit passes the key of a call to the next bulkhead, which limits the calls of each key.

use std::cell::Cell;

use crate::thread_local::{CurrentValue, with};

thread_local! {
    static CALLER: Cell<Option<Caller>> = const { Cell::new(None) };
}

/// The hash of a call's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CallerKey(pub(crate) u64);

/// The key of a call. A rate limit sets it while it calls its inner service, so that the next
/// bulkhead can count the calls of each key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(crate) key: CallerKey,
    /// True if the rate limit is in a dry run. Its key must then cause no rejection by default.
    pub(crate) is_dry_run: bool,
}

impl Caller {
    /// Returns the key that an outer rate limit has set.
    #[inline]
    pub(crate) fn current() -> Option<Self> {
        CALLER.get()
    }

    /// Returns the key and removes it, so that the bulkheads of inner clients do not see it.
    #[inline]
    pub(crate) fn take() -> Option<Self> {
        with(&CALLER, Cell::take)
    }
}

impl CurrentValue for Caller {
    #[inline]
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        with(&CALLER, then)
    }
}
