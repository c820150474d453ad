//! Detects whether any idempotency layer has read the key of a request.
//!
//! A layer usually runs in the poll of the server's call, and sets a thread-local. A layer behind a
//! `Buffer` or a `spawn` cannot be matched to a call. Its read then counts for all calls in flight.

use std::cell::Cell;
use std::num::NonZeroU32;

use crate::sync::Epoch;
use crate::thread_local::{CurrentValue, Entered, with};

thread_local! {
    static CURRENT: Cell<Option<KeyUse>> = const { Cell::new(None) };
}

/// The reads that belong to no watched call.
static OTHER_READS: Epoch = Epoch::new();

/// The state of the current call's idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUse {
    Unread,
    Read,
}

impl KeyUse {
    /// Records that an idempotency layer has read a key.
    #[inline]
    pub(crate) fn record_read() {
        with(&CURRENT, |current| match current.get() {
            Some(Self::Unread) => current.set(Some(Self::Read)),
            Some(Self::Read) => {}
            None => OTHER_READS.advance(),
        });
    }

    /// Returns true if the current call is watched, and no layer has read its key so far.
    #[inline]
    pub(crate) fn is_unread() -> bool {
        with(&CURRENT, Cell::get) == Some(Self::Unread)
    }
}

impl CurrentValue for KeyUse {
    #[inline]
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        with(&CURRENT, then)
    }
}

/// Watches one call, until its key is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyWatch {
    /// The epoch of [`OTHER_READS`] at the start of the call. `None` if the watch is off.
    started: Option<NonZeroU32>,
}

impl KeyWatch {
    pub(crate) const OFF: Self = Self { started: None };

    /// Starts a watch, unless the call is part of a watched call or of a keyed handler.
    #[inline]
    pub(crate) fn start() -> Self {
        let is_outermost = with(&CURRENT, Cell::get).is_none();
        Self {
            started: is_outermost.then(|| OTHER_READS.observe()),
        }
    }

    #[inline]
    pub(crate) const fn is_on(self) -> bool {
        self.started.is_some()
    }

    /// Matches the reads on this thread to the call, until the result is dropped.
    #[inline]
    pub(crate) fn enter(&mut self) -> EnteredWatch<'_> {
        EnteredWatch {
            watch: self,
            _entered: Entered::new(KeyUse::Unread),
        }
    }

    /// Returns true if the call is watched, and no layer can have read its key.
    #[inline]
    pub(crate) fn is_unread(self) -> bool {
        self.started
            .is_some_and(|started| !OTHER_READS.has_advanced(started))
    }
}

/// Turns its watch off when it is dropped, if the key was read.
pub(crate) struct EnteredWatch<'a> {
    watch: &'a mut KeyWatch,
    _entered: Entered<KeyUse>,
}

impl Drop for EnteredWatch<'_> {
    #[inline]
    fn drop(&mut self) {
        if with(&CURRENT, Cell::get) == Some(KeyUse::Read) {
            *self.watch = KeyWatch::OFF;
        }
    }
}
