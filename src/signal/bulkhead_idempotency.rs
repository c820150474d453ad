//! Shows an idempotency layer which bulkheads have admitted its call.

use std::cell::Cell;

use crate::sync::Toggle;
use crate::thread_local::{CurrentValue, with};

use super::CallerKey;

thread_local! {
    static SHARES: Cell<Option<Shares>> = const { Cell::new(None) };
}

/// On once the process has created an idempotency layer. Until then, bulkheads skip this work.
static HAS_READER: Toggle = Toggle::new(false);

/// The permits of a bulkhead, or those of them that one key may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    /// A number that no other bulkhead of the process has had.
    pub(crate) bulkhead: u64,
    pub(crate) key: Option<CallerKey>,
    /// `u32::MAX` if the bulkhead enforces none.
    pub(crate) limit: u32,
}

/// The smallest shares of the bulkheads around a call: one of all calls, and one of its key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shares {
    of_all: Option<Share>,
    of_key: Option<Share>,
}

impl Shares {
    pub(crate) fn add_reader() {
        HAS_READER.turn(true);
    }

    #[inline]
    pub(crate) fn has_reader() -> bool {
        HAS_READER.is_on()
    }

    #[inline]
    pub(crate) fn current() -> Self {
        with(&SHARES, Cell::get).unwrap_or_default()
    }

    /// Adds the share of an inner bulkhead. It replaces an equal one, because it has fewer routes.
    #[inline]
    pub(crate) fn add(&mut self, share: Share) {
        let smallest = match share.key {
            Some(_) => &mut self.of_key,
            None => &mut self.of_all,
        };
        if share.limit < u32::MAX && smallest.is_none_or(|outer| share.limit <= outer.limit) {
            *smallest = Some(share);
        }
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Share> {
        self.of_all.into_iter().chain(self.of_key)
    }

    pub(crate) fn key(self) -> Option<CallerKey> {
        self.of_key?.key
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.of_all.is_none() && self.of_key.is_none()
    }

    /// Returns true if one of these is `share`. Its limit may have changed since.
    pub(crate) fn contains(self, share: &Share) -> bool {
        self.iter()
            .any(|own| own.bulkhead == share.bulkhead && own.key == share.key)
    }
}

impl CurrentValue for Shares {
    #[inline]
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        with(&SHARES, then)
    }
}
