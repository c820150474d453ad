//! The place of a call in the queue, and then its permit. Both are released on drop.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use crate::context::Deadline;
use crate::error::{Executed, Kind, Rejection};
use crate::layer::{AdmissionGuard, DeadlineTimer};
use crate::sync::ShardedRef;
use crate::telemetry::{CallGuard, Metered as _};
use crate::time::{self, Timer};

use super::adaptive::Measurement;
use super::layer::Shared;
use super::lease::Lease;
use super::policy::{Expired, Wait};
use super::waiters::Ticket;

/// The permit of one call in flight. It is released on drop.
#[derive(Debug)]
pub struct Permit {
    tally: CallGuard<Shared, ShardedRef<Shared>>,
    /// Only if the permit has other owners, or the call has a key. The lease then releases it.
    lease: Option<Arc<Lease>>,
}

impl Permit {
    /// Creates the permit of a call that the semaphore has admitted.
    #[inline(always)]
    #[expect(
        clippy::inline_always,
        reason = "a permit that is returned in memory must be copied"
    )]
    pub(super) fn new(
        tally: CallGuard<Shared, ShardedRef<Shared>>,
        lease: Option<Arc<Lease>>,
    ) -> Self {
        if let Some(lease) = &lease {
            lease.set_permit();
        }
        let permit = Self { tally, lease };
        permit.tally.in_flight.increment(1.0);
        permit
    }

    /// Creates the stand-in for a call that passes only because of a trial. Its lease has no
    /// permit, so nothing is released.
    pub(super) const fn empty(
        tally: CallGuard<Shared, ShardedRef<Shared>>,
        lease: Arc<Lease>,
    ) -> Self {
        Self {
            tally,
            lease: Some(lease),
        }
    }

    /// Records that the call has its response.
    #[inline]
    pub(super) fn responded(&self) {
        if let Some(lease) = &self.lease {
            lease.set_response();
        }
    }

    /// Returns a reference through which the time limit of a response body releases this permit.
    #[cfg(feature = "http")]
    pub(crate) fn of_body(&mut self) -> super::BodyPermit {
        let lease = self.lease.get_or_insert_with(|| {
            let lease = Lease::new(self.tally.shared().clone(), None);
            lease.set_permit();
            lease.set_response();
            lease
        });
        super::BodyPermit(Arc::downgrade(lease))
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        match &self.lease {
            None => self.tally.release(),
            Some(lease) => lease.end_call(),
        }
    }
}

/// Decides when a call releases its permit after a response.
///
/// A call that fails, is rejected, panics or is dropped releases its permit immediately, unless its
/// request has a [`SharedPermit`](super::SharedPermit).
pub trait Hold<Res> {
    /// The response that the caller gets.
    type Response;

    /// Called when the inner service has responded. Keep `permit` as long as the response needs it.
    fn hold(&self, response: Res, permit: Permit) -> Self::Response;
}

/// The default: releases the permit when the inner service has responded.
#[derive(Clone, Copy, Debug, Default)]
pub struct UntilResponse;

impl<Res> Hold<Res> for UntilResponse {
    type Response = Res;

    #[inline]
    fn hold(&self, response: Res, permit: Permit) -> Res {
        drop(permit);
        response
    }
}

/// A call that has its permit.
pub(super) struct Admitted {
    pub(super) permit: Permit,
    /// Only if the limit is adaptive.
    pub(super) measurement: Option<Measurement>,
    cutoff: DeadlineTimer,
}

impl Admitted {
    #[inline]
    pub(super) fn new(permit: Permit, deadline: Deadline, may_upload: bool) -> Self {
        let shared = permit.tally.shared();
        Self {
            measurement: Measurement::start(shared, may_upload),
            cutoff: shared
                .stack_deadline
                .deadline_timer(|| Some(deadline), shared.calls()),
            permit,
        }
    }
}

impl AdmissionGuard for Admitted {
    const LAYER: &'static str = "bulkhead";

    type Shared = Shared;

    #[inline]
    fn call_guard(&mut self) -> &mut CallGuard<Shared, ShardedRef<Shared>> {
        &mut self.permit.tally
    }

    #[inline]
    fn resume(&self) {
        if self.permit.tally.shedder.measures_lag() {
            super::lag::resume();
        }
    }

    #[inline]
    fn deadline_timer(&mut self) -> Option<&mut DeadlineTimer> {
        Some(&mut self.cutoff)
    }

    fn has_deadline(&self) -> bool {
        let shared = &self.permit.tally;
        let is_enforced = shared.semaphore.is_enabled() && !shared.trial.is_on();
        is_enforced || shared.stack_deadline.is_linked()
    }
}

/// A place in the queue. It is released on drop.
#[derive(Debug)]
pub(super) struct QueuePlace {
    ticket: Option<Ticket>,
    lease: Option<Arc<Lease>>,
    tally: CallGuard<Shared, ShardedRef<Shared>>,
}

impl QueuePlace {
    pub(super) fn new(
        ticket: Ticket,
        tally: CallGuard<Shared, ShardedRef<Shared>>,
        lease: Option<Arc<Lease>>,
    ) -> Self {
        let ticket = Some(ticket);
        let place = Self {
            ticket,
            lease,
            tally,
        };
        place.tally.waiting.increment(1.0);
        place
    }

    /// Waits until the call has its permit, or the wait has ended.
    pub(super) async fn wait(mut self, mut wait: Wait) -> Result<Permit, Rejection> {
        let mut timer = pin!(Timer::unarmed());
        let permit = poll_fn(|cx| {
            if let Some(permit) = self.take_permit(cx.waker()) {
                return Poll::Ready(Some(permit));
            }
            if !timer.is_armed() {
                timer.as_mut().arm(Admitted::LAYER, wait.ends_at());
            }
            timer.as_mut().poll_fired(cx).map(|()| None)
        });
        let (permit, now) = (permit.await, time::now());
        self.tally.wait_time.record(wait.elapsed(now));
        let Some(mut permit) = permit else {
            return Err(reject(&mut self.tally, wait.expire(now)));
        };
        match wait.admit(now) {
            None => Ok(permit),
            Some(expired) => Err(reject(&mut permit.tally, expired)),
        }
    }

    /// Returns the permit once it is granted; the permit then also counts the call. Before that,
    /// registers `waker`, which is woken when the permit is granted.
    fn take_permit(&mut self, waker: &Waker) -> Option<Permit> {
        let ticket = self.ticket.as_ref()?;
        if !self.tally.semaphore.take_grant(ticket, waker) {
            return None;
        }
        self.ticket = None;
        let permit = Permit::new(self.tally.transfer(), self.lease.take());
        self.tally.waiting.decrement(1.0);
        Some(permit)
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.tally.semaphore.leave(ticket);
            self.tally.waiting.decrement(1.0);
        }
    }
}

fn reject(tally: &mut CallGuard<Shared, ShardedRef<Shared>>, expired: Expired) -> Rejection {
    let mut reject = |kind| tally.reject(kind, Executed::No);
    match expired {
        Expired::Queue { retry_hint } => reject(Kind::QueueTimeout).with_retry_after(retry_hint),
        Expired::Deadline { limit, elapsed } => {
            reject(Kind::DeadlineExceeded).with_limit(limit, elapsed)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permit_can_move_between_threads() {
        fn anywhere<T: Send + Sync + std::fmt::Debug + 'static>() {}
        anywhere::<Permit>();
    }

    #[test]
    fn permit_fits_in_three_words() {
        assert_eq!(size_of::<Option<Permit>>(), 3 * size_of::<usize>());
    }
}
