//! Renews a claim while its execution runs, and reports when another execution may have the key.
//!
//! # Invariants
//! - L1: the lease ends here no later than in the store, because it is measured from when the
//!   request was sent, not from when the response arrived.
//! - L2: a claim is not renewed after its ceiling.
//! - L3: a lost lease stays lost.

use std::future::{pending, poll_fn};
use std::mem;
use std::pin::{Pin, pin};
use std::time::Duration;

use crate::idempotency::limit::TimeLimited;
use crate::idempotency::{Fenced, Store};
use crate::telemetry::{Metered as _, event};
use crate::time::{self, Instant, sleep_until};

use super::guard::SentClaim;
use super::handler::SharedExecution;

const TOO_LATE: &str = "it was not renewed in time";

/// The lease of an execution, on the clock of this process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    length: Duration,
    ends: Option<Instant>,
    ceiling: Option<Instant>,
    next: Option<Instant>,
}

/// The next action for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    /// Wait until this instant; `None` is indefinitely.
    Wait(Option<Instant>),
    /// Renew the lease.
    Renew,
    /// Report that the lease may have ended.
    Lost,
    /// Stop the renewal.
    Ceiling,
}

impl Lease {
    /// The lease of an execution without a claim: there is nothing to renew or to lose.
    pub(super) const NONE: Self = Self {
        length: Duration::MAX,
        ends: None,
        ceiling: None,
        next: None,
    };

    /// Creates a lease that the store granted to a request sent at `sent_at`.
    pub(super) fn granted(sent_at: Instant, length: Duration, ceiling: Duration) -> Self {
        let mut lease = Self {
            length,
            ends: None,
            ceiling: time::after(sent_at, ceiling),
            next: None,
        };
        lease.renewed(sent_at);
        lease
    }

    /// Records a renewal that was sent at `sent_at`.
    fn renewed(&mut self, sent_at: Instant) {
        self.ends = time::after(sent_at, self.length);
        self.next = time::after(sent_at, fraction(self.length, 3));
    }

    /// Schedules an early retry, because the store did not respond.
    fn retry_sooner(&mut self, now: Instant) {
        self.next = time::after(now, fraction(self.length, 10));
    }

    /// Returns when the lease may end.
    pub(super) const fn ends(&self) -> Option<Instant> {
        self.ends
    }

    /// Returns the action that is due at `now`. `is_loss_reported` is true if the end of the lease
    /// was already reported.
    fn due(&self, now: Instant, is_loss_reported: bool) -> Due {
        let has_come = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if has_come(self.ceiling) {
            Due::Ceiling
        } else if has_come(self.ends) && !is_loss_reported {
            Due::Lost
        } else if has_come(self.next) {
            Due::Renew
        } else {
            let ends = if is_loss_reported { None } else { self.ends };
            Due::Wait(time::sooner(time::sooner(self.next, ends), self.ceiling))
        }
    }
}

/// Renews the claim of an execution.
pub(super) struct Heartbeat<'a, T> {
    pub(super) sent: &'a SentClaim<T>,
    pub(super) lease: &'a Lease,
    pub(super) execution: &'a SharedExecution,
}

impl<T: Store> Heartbeat<'_, T> {
    /// Returns the output of `work`, and renews the claim until then.
    ///
    /// Both run in one task, so the heartbeat cannot outlive the work. Work that blocks its thread
    /// also stops the heartbeat.
    pub(super) async fn run_during<W: Future>(&self, mut work: Pin<&mut W>) -> W::Output {
        // Work that completes at once needs no renewal, and so no timer. But the lease may have
        // ended between the grant and this poll.
        let mut is_renewing = !matches!(self.lease.due(time::now(), false), Due::Wait(_));
        let mut renewal = pin!(async {
            self.keep_renewed().await;
            // Only the work continues.
            pending::<()>().await;
        });
        poll_fn(|cx| {
            // Polled before the work, so that a loss of the lease applies to this poll.
            if is_renewing {
                let _ = renewal.as_mut().poll(cx);
            }
            let output = work.as_mut().poll(cx);
            if output.is_pending() && !mem::replace(&mut is_renewing, true) {
                let _ = renewal.as_mut().poll(cx);
            }
            output
        })
        .await
    }

    /// Renews the claim up to its ceiling, and reports when another execution may take the key
    /// over. Returns when there is nothing left to renew.
    async fn keep_renewed(&self) {
        let mut lease = *self.lease;
        loop {
            let is_lease_lost = self.execution.is_marked_lost();
            match lease.due(time::now(), is_lease_lost) {
                Due::Wait(Some(until)) => sleep_until("idempotency", until).await,
                Due::Wait(None) => return,
                Due::Lost => self.report_lost(TOO_LATE),
                Due::Ceiling => return self.report_lost("the execution exceeded the ceiling"),
                Due::Renew => {
                    let sent_at = time::now();
                    let renew = || self.sent.shared.store.renew(&self.sent.claim);
                    // Boxed, because few executions last until a renewal.
                    let mut renewing = Box::pin(self.sent.call_in_turn(renew));
                    let in_time = TimeLimited::new(renewing.as_mut(), || lease.ends).await;
                    let response = if let Ok(response) = in_time {
                        response
                    } else {
                        // The lease ends later in the store, so this renewal may still save it.
                        self.report_lost(TOO_LATE);
                        renewing.await
                    };
                    self.sent.shared.observe(&response);
                    match response {
                        Ok(Fenced::Applied) => {
                            lease.renewed(sent_at);
                            self.execution.set_lease_end(lease.ends);
                        }
                        Ok(Fenced::Superseded) => {
                            return self.report_lost("another execution took the key over");
                        }
                        Ok(Fenced::Gone) => {
                            return self.report_lost("the store no longer has the key");
                        }
                        Err(_) => lease.retry_sooner(time::now()),
                    }
                }
            }
        }
    }

    fn report_lost(&self, reason: &'static str) {
        if self.execution.mark_lost() {
            let shared = &self.sent.shared;
            shared.metrics.lease_lost.increment(1);
            event(
                shared.calls().scope(),
                "a lease was lost",
                format_args!("{reason}"),
            );
        }
    }
}

/// Returns `whole` divided by `divisor`.
pub(super) fn fraction(whole: Duration, divisor: u32) -> Duration {
    whole.checked_div(divisor).unwrap_or(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn lease_is_renewed_every_third_until_the_ceiling() {
        let start = time::now();
        let mut lease = Lease::granted(start, 30 * SECOND, 60 * SECOND);
        assert_eq!(
            lease.due(start, false),
            Due::Wait(Some(start + 10 * SECOND))
        );
        assert_eq!(lease.due(start + 10 * SECOND, false), Due::Renew);
        for third in 1..6 {
            let sent_at = start + third * 10 * SECOND;
            lease.renewed(sent_at);
            let next = Due::Wait(Some(sent_at + 10 * SECOND));
            assert_eq!(lease.due(sent_at, false), next);
        }
        assert_eq!(lease.due(start + 60 * SECOND, false), Due::Ceiling); // L2
        assert_eq!(lease.due(start + 60 * SECOND, true), Due::Ceiling);
    }

    #[test]
    fn failed_renewal_is_retried_even_after_the_lease_is_lost() {
        let start = time::now();
        let mut lease = Lease::granted(start, 30 * SECOND, 600 * SECOND);
        lease.retry_sooner(start + 11 * SECOND);
        let again = start + 14 * SECOND;
        assert_eq!(
            lease.due(start + 11 * SECOND, false),
            Due::Wait(Some(again))
        );
        lease.retry_sooner(start + 29 * SECOND);
        let end = start + 30 * SECOND; // L1
        assert_eq!(lease.due(start + 29 * SECOND, false), Due::Wait(Some(end)));
        assert_eq!(lease.due(end, false), Due::Lost);
        assert_eq!(lease.due(end, true), Due::Wait(Some(start + 32 * SECOND)));
        assert_eq!(lease.due(start + 32 * SECOND, true), Due::Renew);
    }

    #[test]
    fn endless_lease_is_never_due() {
        let start = time::now();
        let lease = Lease::granted(start, Duration::MAX, Duration::MAX);
        assert!(matches!(lease.due(start, false), Due::Wait(_)));
        assert_eq!(lease.ends(), None);
    }
}
