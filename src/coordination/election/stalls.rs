//! Measures for how long the driver did not run while it should have renewed a lease.

use std::time::Duration;

use crate::coordination::Moment;
use crate::coordination::protocol::Tenure;

/// The timer of an idle executor can be this late. Windows has the coarsest timers, at 15.6 ms.
const TIMER_SLACK: Duration = Duration::from_millis(20);

/// The stalls of the driver since the last grant.
#[derive(Debug)]
pub(super) struct Stalls {
    last_run: Moment,
    /// The time from the first planned renewal to the soft deadline.
    time_to_renew: Duration,
    /// The part of that time in which the driver's timer was overdue.
    stalled: Duration,
}

impl Stalls {
    /// Starts to measure, for a grant that has arrived at `now`.
    pub(super) fn new(tenure: &Tenure, now: Moment) -> Self {
        let first_renewal = tenure.wakes().unwrap_or(now);
        Self {
            last_run: now,
            time_to_renew: tenure.grant().usable_until.since(first_renewal),
            stalled: Duration::ZERO,
        }
    }

    /// Records that the driver runs. Call it before `tenure` handles its due events.
    pub(super) fn record_run(&mut self, tenure: &Tenure, now: Moment) {
        let due = tenure.wakes().unwrap_or(now).max(self.last_run);
        let overdue = now.min(tenure.grant().usable_until).since(due);
        if overdue > TIMER_SLACK {
            self.stalled = self.stalled.saturating_add(overdue);
        }
        self.last_run = now;
    }

    /// Returns true if stalls took most of the time for renewals. Otherwise the store had most of
    /// that time to respond.
    pub(super) fn explain_expiry(&self) -> bool {
        self.stalled.saturating_mul(2) > self.time_to_renew
    }
}
