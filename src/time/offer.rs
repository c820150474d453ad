//! Lets a timeout use the timer of the deadline around it.
//!
//! A deadline offers its timer while it polls its inner future. The first timeout that accepts sets
//! the timer's instant, and registers no timer of its own until that instant.
//!
//! # Invariants
//! - I1: an offer holds for one poll and one waker. A future that is polled elsewhere, such as in a
//!   spawned task, finds no offer and arms its own timer.
//! - I2: the timer fires at the instant that was accepted, and never after the deadline.

use std::cell::Cell;
use std::pin::Pin;
use std::ptr;
use std::task::{Context, Poll, Waker, ready};

use tokio::runtime::Handle;

use super::{Instant, Timer};

thread_local! {
    static CURRENT: Cell<Option<Terms>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct Terms {
    /// Only compared. The deadline borrows this waker, so no other waker has its address.
    waker: *const Waker,
    deadline: Instant,
    /// `None` until the timer is armed or the offer is accepted.
    fires_at: Option<Instant>,
}

/// Offers a deadline's timer until it is dropped, also by a panic.
pub(crate) struct TimerOffer {
    deadline: Instant,
    outer: Option<Terms>,
}

impl TimerOffer {
    /// Offers `timer` to the futures that are polled with `cx`.
    #[inline]
    pub(crate) fn new(timer: &Timer, deadline: Instant, cx: &Context<'_>) -> Self {
        let terms = Terms {
            waker: cx.waker(),
            deadline,
            fires_at: timer.fires_at(),
        };
        Self {
            deadline,
            outer: CURRENT.replace(Some(terms)),
        }
    }

    /// Returns true if an outer deadline will wake the task of `cx` at `at`. Otherwise the caller
    /// needs its own timer. Later polls call [`poll_accepted`](Self::poll_accepted).
    #[inline]
    pub(crate) fn accept(at: Instant, now: Instant, cx: &Context<'_>) -> bool {
        let Some(terms) = CURRENT.get() else {
            return false;
        };
        let is_possible = ptr::eq(terms.waker, cx.waker())
            && now < at
            && at <= terms.deadline
            && terms.fires_at.is_none_or(|fires_at| fires_at == at);
        if is_possible {
            CURRENT.set(Some(Terms {
                fires_at: Some(at),
                ..terms
            }));
        }
        is_possible
    }

    /// Returns `Ready` at the instant that a timeout has accepted. Arms the timeout's `own` timer
    /// at that instant, or if there is no offer any more.
    pub(crate) fn poll_accepted(
        mut own: Pin<&mut Timer>,
        at: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let now = super::now();
        if Self::accept(at, now, cx) {
            return Poll::Pending;
        }
        if Handle::try_current().is_ok() {
            // It fires at once if the timer of the deadline has fired.
            own.as_mut().arm("timeout", Some(at));
            return own.poll_fired(cx);
        }
        // The call has moved to another executor, where no timer can be made.
        if now >= at {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Returns `Ready` once the deadline has passed. Call it whenever the inner future is pending.
    pub(crate) fn poll_deadline(
        self,
        mut timer: Pin<&mut Timer>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let accepted = CURRENT.get().and_then(|terms| terms.fires_at);
        let fires_at = accepted.unwrap_or(self.deadline);
        if !timer.is_armed() {
            timer.as_mut().arm("deadline", Some(fires_at));
        }
        ready!(timer.as_mut().poll_fired(cx));
        if fires_at == self.deadline {
            return Poll::Ready(());
        }
        // The timer fired for a timeout, perhaps after this poll had reached that timeout.
        cx.waker().wake_by_ref();
        timer.as_mut().reset(self.deadline);
        timer.poll_fired(cx)
    }
}

impl Drop for TimerOffer {
    #[inline]
    fn drop(&mut self) {
        CURRENT.set(self.outer);
    }
}
