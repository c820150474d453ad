//! The retry layer asks HTTP's replay rule about a request's idempotency key, and marks a response
//! that hides the result of a keyed write.

use std::cell::Cell;

use crate::thread_local::{CurrentValue, Entered, with};

thread_local! {
    static QUERY: Cell<Option<KeyQuery>> = const { Cell::new(None) };
}

/// The origin of a request's idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyOrigin {
    /// The request has no key.
    Missing,
    /// This program has added the key.
    Own,
    /// The key came in with the request. Such a key permits no retry.
    Received,
}

/// A question to our replay rule for HTTP, from a layer whose context has no [facts](super::CallFacts).
///
/// It travels beside `Replay::is_safe`, so it also reaches a rule inside a user's wrapper.
#[derive(Clone, Copy)]
pub(crate) struct KeyQuery {
    hides_key: bool,
    origin: Option<KeyOrigin>,
}

impl KeyQuery {
    /// Returns the origin of the key, if `is_safe` has reached a rule that reads keys.
    pub(super) fn origin(is_safe: impl FnOnce() -> bool) -> Option<KeyOrigin> {
        let _entered = Self::enter(false);
        is_safe();
        QUERY.get()?.origin
    }

    /// Returns the result of `is_safe`, while our rule treats the request as one without a key.
    pub(super) fn without_key(is_safe: impl FnOnce() -> bool) -> bool {
        let _entered = Self::enter(true);
        is_safe()
    }

    /// Replies to the running query, if any. Returns false if the rule must ignore the key.
    #[inline]
    pub(crate) fn reply(origin: impl FnOnce() -> KeyOrigin) -> bool {
        let Some(mut query) = with(&QUERY, Cell::get) else {
            return true;
        };
        query.origin = Some(origin());
        QUERY.set(Some(query));
        !query.hides_key
    }

    fn enter(hides_key: bool) -> Entered<Self> {
        let origin = None;
        Entered::new(Self { hides_key, origin })
    }
}

impl CurrentValue for KeyQuery {
    fn with<T>(then: impl FnOnce(&Cell<Option<Self>>) -> T) -> T {
        QUERY.with(then)
    }
}

/// Marks a request whose client has declared that the callee checks idempotency keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CalleeChecksKeys;

/// Marks a response that does not show whether an earlier attempt of a keyed write has run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HidesOutcome;
