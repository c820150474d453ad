//! The use of a key that the store of a shared limit has confirmed, and the use that it lacks.

use std::time::Duration;

use crate::time;

use super::Meter;
use super::config::LIMITS_MAX;
use super::policy::{Arrivals, Limit, Limits};

/// The record of one key, beside the arrival times from which the local share is served.
#[derive(Debug)]
pub(super) struct Ledger {
    /// The limits in which all times are measured.
    limits: Limits,
    /// The last response of the store.
    confirmed: Arrivals,
    /// The prices of the calls that passed without the store.
    unreported: [u64; LIMITS_MAX],
}

impl Ledger {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            confirmed: Arrivals::default(),
            unreported: [0; LIMITS_MAX],
        }
    }

    /// Converts all times to `limits`, so that each limit keeps its used units, up to its burst.
    pub(super) fn convert(&mut self, limits: &Limits, arrivals: &mut Arrivals, now: u64) {
        if self.limits.list() == limits.list() {
            return;
        }
        let old = std::mem::replace(&mut self.limits, *limits);
        let convert = |times: [u64; LIMITS_MAX], start: u64| {
            let mut converted = [0; LIMITS_MAX];
            for (slot, new) in converted.iter_mut().zip(limits.list()) {
                let mut known = old.list().iter().zip(times);
                if let Some((old, time)) = known.find(|(old, _)| old.id == new.id) {
                    *slot = start.saturating_add(rescale(time.saturating_sub(start), old, new));
                }
            }
            converted
        };
        arrivals.0 = convert(arrivals.0, now);
        self.confirmed.0 = convert(self.confirmed.0, now);
        self.unreported = convert(self.unreported, 0);
    }

    /// Returns the request for a call, and counts the local calls as reported. The confirmed use is
    /// that at `known_at`.
    pub(super) fn meters(&mut self, share: Arrivals, call: Call, known_at: u64) -> Vec<Meter> {
        let unreported = std::mem::take(&mut self.unreported);
        let times = self.confirmed.0.into_iter().zip(share.0).zip(unreported);
        let meters = self.limits.list().iter().zip(times);
        let meters = meters.map(|(limit, ((confirmed, share), unreported))| {
            let most = Duration::from_nanos(limit.capacity).saturating_add(self.limits.max_wait());
            // Units that have come back to the share are no longer owed.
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

    /// Records the response to a request that was sent at `now`, and returns its arrival times.
    pub(super) fn confirm(&mut self, meters: &[Meter], now: u64) -> Arrivals {
        for (arrival, meter) in self.confirmed.0.iter_mut().zip(meters) {
            *arrival = now.saturating_add(time::nanos(meter.used));
        }
        self.confirmed
    }

    /// Records a call that passed without the store.
    pub(super) fn owe(&mut self, cost: u32) {
        for (owed, limit) in self.unreported.iter_mut().zip(self.limits.list()) {
            *owed = owed.saturating_add(limit.price(cost));
        }
    }

    /// Takes back the report of a request that has failed.
    pub(super) fn owe_again(&mut self, meters: &[Meter]) {
        for (owed, meter) in self.unreported.iter_mut().zip(meters) {
            *owed = owed.saturating_add(time::nanos(meter.unreported));
        }
    }
}

/// A call in one of `processes` processes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) cost: u32,
    pub(super) processes: u32,
    pub(super) now: u64,
}

fn rescale(used: u64, old: &Limit, new: &Limit) -> u64 {
    if old == new {
        return used;
    }
    let scaled = u128::from(used).saturating_mul(new.interval.into());
    let scaled = scaled.checked_div(old.interval.into()).unwrap_or(0);
    u64::try_from(scaled).unwrap_or(u64::MAX).min(new.capacity)
}
