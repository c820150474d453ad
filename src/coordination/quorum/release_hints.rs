//! Waits until the lease that blocked an attempt has been released.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tower::{BoxError, Service};

use crate::coordination::AcceptorId;
use crate::coordination::members::Votes;
use crate::coordination::timing::{divide, random_part};
use crate::time::{self, Instant, Timer};

use super::clients::ActiveCalls;
use super::{Ask, LeaseRequest, LeaseResponse, QuorumLease};

/// Tracks whether attempts start because of a release hint: a majority of acceptors has reported
/// that the lease is free.
#[derive(Debug)]
pub(super) struct ReleaseHints {
    wait: Duration,
    /// The next attempt starts because of a hint.
    is_pending: bool,
    /// The last attempt started because of a hint.
    was_used: bool,
}

impl ReleaseHints {
    pub(super) const fn new(wait: Duration) -> Self {
        Self {
            wait,
            is_pending: false,
            was_used: false,
        }
    }

    /// Records the start of an attempt. Returns true if a hint caused it.
    pub(super) const fn begin(&mut self) -> bool {
        self.was_used = std::mem::replace(&mut self.is_pending, false);
        self.was_used
    }
}

/// When to send a wait request to one acceptor.
struct WaitSchedule {
    id: AcceptorId,
    sent_at: Instant,
    /// `None` while a call is running, and after the acceptor has reported that the lease is free.
    next: Option<Instant>,
}

impl<S> QuorumLease<S>
where
    S: Service<LeaseRequest, Response = LeaseResponse, Error: Into<BoxError>> + Clone,
{
    /// Waits until a majority of acceptors report that they have no active lease.
    ///
    /// If the last hint did not lead to a lease, this adds a random delay of up to a tenth of the
    /// ttl. Without it, two nodes that keep taking the lease from each other would try again as
    /// fast as the network allows.
    pub(super) async fn wait_for_release_hint(&mut self) {
        let wait = self.hints.wait;
        if wait.is_zero() {
            pending::<()>().await;
        }
        let start = time::now();
        let interval = wait.max(divide(self.timing.ttl(), 100));
        let pause = random_part(divide(self.timing.ttl(), 10), self.rng.bits());
        let earliest = time::after(start, pause).filter(|_| self.hints.was_used);
        let members = &self.members;
        let mut calls = ActiveCalls(&mut self.clients);
        let schedule = |&id| WaitSchedule {
            id,
            sent_at: start,
            next: Some(start),
        };
        let mut schedules: Vec<_> = members.ids().iter().map(schedule).collect();
        let mut free = Votes::default();
        let mut timer = pin!(Timer::unarmed());
        while !free.is_quorum(members) {
            let now = time::now();
            for schedule in &mut schedules {
                if schedule.next.is_some_and(|next| next <= now) {
                    calls.send_to_one(schedule.id, Ask::Wait { within: wait });
                    schedule.sent_at = now;
                    schedule.next = None;
                }
            }
            let next = schedules.iter().filter_map(|schedule| schedule.next).min();
            timer.as_mut().arm(next);
            let response = poll_fn(|cx| match calls.poll_response(cx) {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                Poll::Pending => timer.as_mut().poll_fired(cx).map(|()| None),
            });
            match response.await {
                Some((id, Ok(LeaseResponse::Free { promised }))) => {
                    free.add(members, id);
                    // The acceptors have promised this ballot to the renewals of the holder. A
                    // lower one would be rejected.
                    if let Some(promised) = promised {
                        self.proposer.outrank(promised);
                    }
                }
                // Waits before the next request, also if the acceptor responded early or failed.
                Some((id, _)) => {
                    for schedule in schedules.iter_mut().filter(|schedule| schedule.id == id) {
                        schedule.next = time::after(schedule.sent_at, interval);
                    }
                }
                None => {}
            }
        }
        if let Some(earliest) = earliest {
            tokio::time::sleep_until(earliest).await;
        }
        self.hints.is_pending = true;
    }
}
