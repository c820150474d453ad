//! Lets the deadline layer of a server rely on the timer of the timeout layer in the same stack.
//!
//! Only a rate limit and a bulkhead can stand between the two, and they poll the timeout in place.
//! So the timeout's timer wakes the task that also polls the deadline layer.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::ptr::NonNull;

use crate::thread_local::with;

use super::Instant;

thread_local! {
    static OFFER: Cell<Option<(TimerUser, Instant)>> = const { Cell::new(None) };
}

/// Identifies the layer that may rely on the timer of a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimerUser(NonZeroUsize);

impl TimerUser {
    /// Identifies a layer by the address of its shared state.
    #[inline]
    pub(crate) fn of<T>(state: &T) -> Self {
        Self(NonNull::from(state).addr())
    }

    /// Takes the offer. Returns true if it is for this layer, and fires no later than `at`.
    #[inline]
    pub(crate) fn is_woken_by(self, at: Instant) -> bool {
        let offer = with(&OFFER, Cell::take);
        offer.is_some_and(|(user, fires_at)| user == self && fires_at <= at)
    }
}

/// Offers a timer that was just polled to an outer layer. `None` withdraws any earlier offer.
#[inline]
pub(crate) fn offer_timer(offer: Option<(TimerUser, Instant)>) {
    with(&OFFER, |slot| slot.set(offer));
}
