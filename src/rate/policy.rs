//! Decides when a call may pass: the generic cell rate algorithm (GCRA).
//!
//! Each limit of a key has one instant: the arrival time at which the limit is full again. A call
//! moves it by its cost.
//!
//! # Invariants
//! - I1: in any time `t`, at most the burst and the units of `t` pass, for each limit.
//! - I2: a call pays all limits or none. A rejected call changes nothing.
//! - I3: a call that comes again after its wait passes, if no other call of its key came.
//! - I4: calls that wait pass in the order in which they came.
//! - I5: a key whose instants have passed is like a new one.

use std::time::Duration;

use crate::time;

use super::Rate;
use super::config::{LIMITS_MAX, RateConfig};
use super::key::common_hash;

/// The arrival times of one key, one for each limit, in nanoseconds since the layer was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrivals(pub(super) [u64; LIMITS_MAX]);

impl Arrivals {
    /// Returns true if a new key would be treated in the same way.
    pub(super) fn are_over(&self, now: u64) -> bool {
        self.0.iter().all(|arrival| *arrival <= now)
    }
}

/// The arrival times before and after a call has paid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Payment {
    pub(super) before: Arrivals,
    pub(super) after: Arrivals,
}

impl Payment {
    /// Gives the price of a call back that will not run. If another call has paid since, the price
    /// is lost: that call already has a time that depends on it.
    pub(super) fn undo(self, arrivals: &mut Arrivals) {
        if *arrivals == self.after {
            *arrivals = self.before;
        }
    }
}

/// One limit, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limit {
    /// The name of the limit in a store. It stays when the count or the burst changes.
    pub(super) id: u64,
    /// The time for one unit.
    pub(super) interval: u64,
    /// The time for a burst.
    pub(super) capacity: u64,
}

/// The limits of a layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    all: [Limit; LIMITS_MAX],
    count: usize,
    max_wait: u64,
    /// Calls draw on one of this many equal parts of the limits.
    shares: u64,
}

/// The result of asking for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Decision {
    /// The call has paid, and may pass at this time: now, or after a wait.
    At(u64),
    /// The call could pass after this time.
    Exceeded(Duration),
    /// The cost is above a burst.
    NeverPasses,
}

impl Limits {
    pub(super) fn new(config: &RateConfig) -> Self {
        let mut limits = [Limit::default(); LIMITS_MAX];
        for (limit, rate) in limits.iter_mut().zip(&config.limits) {
            let interval = rate.interval();
            let is_below = |other: &&Rate| other.period == rate.period && other.count < rate.count;
            let rank = config.limits.iter().filter(is_below).count();
            *limit = Limit {
                id: common_hash(&(rate.period.as_nanos(), rank)),
                interval,
                capacity: interval.saturating_mul(rate.units().into()),
            };
        }
        Self {
            all: limits,
            count: config.limits.len(),
            max_wait: time::nanos(config.max_wait),
            shares: 1,
        }
    }

    /// Returns one of `shares` equal parts of the limits. A call that is larger than the burst of
    /// that part passes when the limit is full, and leaves a debt.
    pub(super) fn share(self, shares: u32) -> Self {
        let shares = shares.into();
        Self { shares, ..self }
    }

    /// Charges a call that may pass within the longest wait, and before `deadline`.
    #[inline]
    pub(super) fn admit(
        &self,
        arrivals: &mut Arrivals,
        cost: u32,
        now: u64,
        deadline: u64,
    ) -> Decision {
        if cost == 0 {
            return Decision::At(now);
        }
        let shares = self.shares;
        let latest = now.saturating_add(self.max_wait);
        let mut at = now;
        for (limit, arrival) in self.of(arrivals) {
            let price = limit.price(cost);
            if price > limit.capacity {
                return Decision::NeverPasses;
            }
            // It is later only after a change of the settings.
            *arrival = (*arrival).min(latest.saturating_add(limit.capacity.saturating_mul(shares)));
            let price = price.saturating_mul(shares).min(limit.capacity);
            at = at.max(arrival.saturating_add(price).saturating_sub(limit.capacity));
        }
        if at > latest || at >= deadline {
            return Decision::Exceeded(Duration::from_nanos(at.saturating_sub(now)));
        }
        for (limit, arrival) in self.of(arrivals) {
            let price = limit.price(cost).saturating_mul(shares);
            *arrival = at.max(*arrival).saturating_add(price);
        }
        Decision::At(at)
    }

    /// Returns true if the state of a key decides about a call: it is neither free nor above a
    /// burst.
    pub(super) fn needs_state(&self, cost: u32) -> bool {
        let mut limits = self.all.iter().take(self.count);
        cost > 0 && limits.all(|limit| limit.price(cost) <= limit.capacity)
    }

    pub(super) const fn max_wait(&self) -> Duration {
        Duration::from_nanos(self.max_wait)
    }

    pub(super) fn list(&self) -> &[Limit] {
        self.all.get(..self.count).unwrap_or(&self.all)
    }

    #[inline]
    fn of<'a>(
        &'a self,
        arrivals: &'a mut Arrivals,
    ) -> impl Iterator<Item = (&'a Limit, &'a mut u64)> {
        self.all.iter().zip(&mut arrivals.0).take(self.count)
    }

    /// Returns the units that remain of each of `rates`, from which these limits were made.
    pub(super) fn remaining(
        &self,
        rates: &[Rate],
        mut arrivals: Arrivals,
        now: u64,
    ) -> Vec<Remaining> {
        let limits = self.of(&mut arrivals).zip(rates);
        let remaining = limits.map(|((limit, arrival), rate)| {
            let (units, more_after) = limit.remaining(arrival.saturating_sub(now));
            Remaining {
                rate: *rate,
                units,
                more_after,
            }
        });
        remaining.collect()
    }
}

impl Limit {
    #[inline]
    pub(super) fn price(&self, cost: u32) -> u64 {
        self.interval.saturating_mul(cost.into())
    }

    /// Returns the units that remain if the limit is full again after `used`, and the time until
    /// there is one more.
    fn remaining(&self, used: u64) -> (u32, Duration) {
        let unused = self.capacity.saturating_sub(used);
        let units = unused.checked_div(self.interval).unwrap_or(0);
        let more = units.saturating_add(1).saturating_mul(self.interval);
        let more_after = match used {
            0 => 0,
            used => used.saturating_add(more).saturating_sub(self.capacity),
        };
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        (units, Duration::from_nanos(more_after))
    }
}

/// The units that remain of one limit of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remaining {
    rate: Rate,
    units: u32,
    more_after: Duration,
}

impl Remaining {
    /// Returns the limit.
    pub const fn rate(&self) -> Rate {
        self.rate
    }

    /// Returns the units that could pass now.
    pub const fn units(&self) -> u32 {
        self.units
    }

    /// Returns the time until one more unit could pass. Zero if the limit is full.
    pub const fn more_after(&self) -> Duration {
        self.more_after
    }
}
