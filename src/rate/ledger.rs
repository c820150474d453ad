//! A key's usage under a shared limit: the part that the store has confirmed, and the part that it
//! has not been sent yet.

use std::time::Duration;

use crate::time;

use super::Meter;
use super::config::LIMITS_MAX;
use super::policy::{Arrivals, Limits};

/// Credit expires after this time, so that it cannot add to a later burst.
const CREDIT_TTL: Duration = Duration::from_secs(1);

/// The store's view of one key. It complements the arrival times that the local share uses.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The arrival times from the store's last response.
    confirmed: Arrivals,
    /// For each limit, the cost of the calls that passed without the store, in nanoseconds.
    unreported: [u64; LIMITS_MAX],
    /// The total units that the local share has admitted. A response does not include the units
    /// admitted after its request was sent.
    passed: u64,
    /// The units that the store has charged for calls that the share had rejected.
    credit: u32,
    credit_ends: u64,
}

impl Ledger {
    /// Converts all times from `old` to `new`.
    pub(super) fn convert(&mut self, old: &Limits, new: &Limits) {
        self.confirmed = new.carry_over(old, self.confirmed);
        self.unreported = new.carry_over_from(0, old, Arrivals(self.unreported)).0;
    }

    /// Builds the store request for a call, and marks the locally admitted calls as reported. The
    /// request contains the confirmed usage as of `known_at`.
    pub(super) fn meters(
        &mut self,
        limits: &Limits,
        share: Arrivals,
        call: Call,
        known_at: u64,
    ) -> Vec<Meter> {
        let unreported = std::mem::take(&mut self.unreported);
        let times = self.confirmed.0.into_iter().zip(share.0).zip(unreported);
        let meters = limits.list().iter().zip(times);
        let meters = meters.map(|(limit, ((confirmed, share), unreported))| {
            let most = Duration::from_nanos(limit.capacity).saturating_add(limits.max_wait());
            // Report at most the usage that still counts against this process's share of the limit.
            // Older usage has expired.
            let in_share = share.saturating_sub(call.now);
            let owed = in_share.checked_div(call.processes.into()).unwrap_or(0);
            Meter {
                id: limit.id,
                unit: Duration::from_nanos(limit.interval),
                price: Duration::from_nanos(limit.price(call.cost)),
                capacity: Duration::from_nanos(limit.capacity),
                used: Duration::from_nanos(confirmed.saturating_sub(known_at)).min(most),
                unreported: Duration::from_nanos(unreported.min(owed)),
            }
        });
        meters.collect()
    }

    /// Records the response to the request of `call`, and returns the arrival times of the share.
    /// They include the calls that the share has admitted since the request was sent.
    pub(super) fn confirm(&mut self, meters: &[Meter], call: Call) -> Arrivals {
        for (arrival, meter) in self.confirmed.0.iter_mut().zip(meters) {
            *arrival = call.now.saturating_add(time::nanos(meter.used));
        }
        let since = self.passed.saturating_sub(call.passed);
        let mut share = self.confirmed;
        for ((arrival, owed), meter) in share.0.iter_mut().zip(self.unreported).zip(meters) {
            let owed = owed.max(time::nanos(meter.unit).saturating_mul(since));
            *arrival = arrival.saturating_add(owed.saturating_mul(call.processes.into()));
        }
        share
    }

    pub(super) const fn passed(&self) -> u64 {
        self.passed
    }

    /// Records a call that was admitted locally before the store responded.
    pub(super) fn pass(&mut self, cost: u32) {
        self.passed = self.passed.saturating_add(cost.into());
    }

    /// Records a call that passed, and that the store has not charged.
    pub(super) fn add_unreported(&mut self, limits: &Limits, cost: u32) {
        self.pass(cost);
        for (owed, limit) in self.unreported.iter_mut().zip(limits.list()) {
            *owed = owed.saturating_add(limit.price(cost));
        }
    }

    /// Records a rejected call that the store has charged.
    pub(super) fn add_credit(&mut self, cost: u32, now: u64) {
        if self.credit == 0 || now >= self.credit_ends {
            self.credit = 0;
            self.credit_ends = now.saturating_add(time::nanos(CREDIT_TTL));
        }
        self.credit = self.credit.saturating_add(cost);
    }

    /// Deducts a call's cost from the credit. Returns false if there is too little.
    pub(super) fn spend_credit(&mut self, cost: u32, now: u64) -> bool {
        let rest = self
            .credit
            .checked_sub(cost)
            .filter(|_| now < self.credit_ends);
        self.credit = rest.unwrap_or(self.credit);
        rest.is_some()
    }

    /// Marks the usage in a failed request as unreported again.
    pub(super) fn restore_unreported(&mut self, meters: &[Meter]) {
        for (owed, meter) in self.unreported.iter_mut().zip(meters) {
            *owed = owed.saturating_add(time::nanos(meter.unreported));
        }
    }
}

/// A call, as the store request and its response need it. `processes` share the limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) cost: u32,
    pub(super) processes: u32,
    pub(super) now: u64,
    /// [`Ledger::passed`] when the request was sent.
    pub(super) passed: u64,
}
