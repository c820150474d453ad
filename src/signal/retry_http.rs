//! Access to the idempotency key of a request, for a layer that is generic over the request.

use std::cell::Cell;
use std::fmt;

use crate::thread_local::{CurrentValue, Entered, with};

use super::WriteKey;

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

/// The operations on the key and the origin of a `Req`. The context for HTTP returns them.
pub struct KeyAccess<Req> {
    pub(crate) origin: fn(&Req) -> KeyOrigin,
    /// Returns the key of a write. A read may go anywhere, also with a key.
    pub(crate) of_write: fn(&Req) -> Option<WriteKey>,
    /// Records that a call begins. Returns true if an outer layer has generated its key, and no
    /// earlier call has used it.
    pub(crate) begins_with_new_key: fn(&Req) -> bool,
    /// Returns true if the request carries an `Attempt`, so its retry layer can see the key too.
    pub(crate) has_attempt: fn(&Req) -> bool,
    /// Returns true if the request's body may still be arriving from this program's own caller.
    pub(crate) may_be_upload: fn(&Req) -> bool,
    /// Returns the result of a check on the request without its key. The request is then restored.
    pub(crate) check_without_key: fn(&mut Req, Check<'_, Req>) -> bool,
}

type Check<'a, Req> = &'a dyn Fn(&Req) -> bool;

impl<Req> fmt::Debug for KeyAccess<Req> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyAccess").finish_non_exhaustive()
    }
}

/// A question to our replay rule for HTTP, from a layer whose context has no [`KeyAccess`].
///
/// It travels beside `Replay::is_safe`, so it also reaches a rule inside a user's wrapper.
#[derive(Clone, Copy)]
pub(crate) struct KeyQuery {
    hides_key: bool,
    origin: Option<KeyOrigin>,
}

impl KeyQuery {
    /// Returns the origin of the key, if `is_safe` has reached a rule that reads keys.
    pub(crate) fn origin(is_safe: impl FnOnce() -> bool) -> Option<KeyOrigin> {
        let _entered = Self::enter(false);
        is_safe();
        QUERY.get()?.origin
    }

    /// Returns the result of `is_safe`, while our rule treats the request as one without a key.
    pub(crate) fn without_key(is_safe: impl FnOnce() -> bool) -> bool {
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
