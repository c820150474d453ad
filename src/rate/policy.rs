//! Decides when a call may pass: the generic cell rate algorithm (GCRA).
//!
//! Each limit of a key stores one instant, its arrival time. That is the time at which the limit is
//! full again. A call moves it forward by its cost.
//!
//! # Invariants
//! - I1: in any time `t`, each limit passes at most its burst plus the units that refill in `t`.
//! - I2: a call is charged to all limits or to none. A rejected call changes nothing.
//! - I3: a rejected call passes if it is retried after its wait, and no other call of its key came.
//! - I4: calls that wait pass in the order in which they came.
//! - I5: a key whose arrival times have passed is like a new one.
//! - I6: after a change, a limit has the used units of its predecessor, up to its burst. A limit
//!   that is not slower has at least as many units left, up to its burst.

use std::ptr;
use std::time::Duration;

use crate::time;

use super::Rate;
use super::config::{LIMITS_MAX, RateConfig};
use super::key::common_hash;

/// The arrival times of one key, one for each limit, in nanoseconds since the layer was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrivals(pub(super) [u64; LIMITS_MAX]);

/// The used share of the tightest limit of a key, in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Usage(u128);

impl Usage {
    /// The limits are full, as those of a new key are.
    pub(super) const NONE: Self = Self(0);
    /// No whole unit is left.
    const ALL: Self = Self(1_000_000);

    /// Returns true if more than half of a burst is used.
    pub(super) const fn is_near_limit(self) -> bool {
        self.0 > Self::ALL.0 / 2
    }
}

/// The arrival times before and after a call was charged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Payment {
    pub(super) before: Arrivals,
    pub(super) after: Arrivals,
}

impl Payment {
    /// Refunds a call that will not run. If another call was charged since, there is no refund: the
    /// turn of that call already depends on this charge.
    pub(super) fn undo(self, arrivals: &mut Arrivals) {
        if *arrivals == self.after {
            *arrivals = self.before;
        }
    }
}

/// One limit, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limit {
    /// The id of the limit in a store. It stays the same when the count or the burst changes.
    pub(super) id: u64,
    /// The time in which one unit refills.
    pub(super) interval: u64,
    /// The time in which a whole burst refills.
    pub(super) capacity: u64,
}

/// The limits of a layer.
#[derive(Debug)]
pub(super) struct Limits {
    all: [Limit; LIMITS_MAX],
    rates: Vec<Rate>,
    max_wait: u64,
    /// The time from which these rates apply.
    since: u64,
}

/// The result of an admission request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Decision {
    /// The call was charged, and may pass at this time: now, or after a wait.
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
            *limit = Limit {
                id: common_hash(&(rate.period.as_nanos(), rate.rank(&config.limits))),
                interval,
                capacity: interval.saturating_mul(rate.units().into()),
            };
        }
        Self {
            all: limits,
            rates: config.limits.clone(),
            max_wait: time::nanos(config.max_wait),
            since: 0,
        }
    }

    /// Returns the limits that replace these at `now`.
    pub(super) fn change(&self, config: &RateConfig, now: u64) -> Self {
        let is_same = self.rates == config.limits;
        Self {
            since: if is_same { self.since } else { now },
            ..Self::new(config)
        }
    }

    /// Converts arrival times from `old` to these limits, as of the time of the change (I6).
    #[inline]
    pub(super) fn carry_over(&self, old: &Self, arrivals: Arrivals) -> Arrivals {
        if ptr::eq(self, old) {
            return arrivals;
        }
        // A call that started before a change still has the older limits, so `old` may be newer
        // than `self`.
        self.carry_over_from(self.since.max(old.since), old, arrivals)
    }

    /// Like [`carry_over`](Self::carry_over), for a change at the time `start`.
    pub(super) fn carry_over_from(&self, start: u64, old: &Self, arrivals: Arrivals) -> Arrivals {
        if self.rates == old.rates {
            return arrivals;
        }
        let mut carried = Arrivals::default();
        for ((limit, arrival), rate) in self.zip_with_arrivals(&mut carried).zip(&self.rates) {
            let position = rate.predecessor(&self.rates, &old.rates);
            let before = position.and_then(|position| old.all.iter().zip(arrivals.0).nth(position));
            if let Some((old, time)) = before {
                *arrival = start.saturating_add(limit.carry_over(old, time.saturating_sub(start)));
            }
        }
        carried
    }

    /// Charges a call if it can pass within `max_wait`, and before `deadline`.
    #[inline]
    pub(super) fn admit(&self, key: &mut Arrivals, cost: u32, now: u64, deadline: u64) -> Decision {
        self.admit_share(key, cost, 1, now, deadline)
    }

    /// Like [`admit`](Self::admit), for one of `shares` equal parts of the limits. A call that is
    /// larger than the burst of that part passes only if that whole burst is unused. Later calls
    /// then wait until its excess has been refilled too.
    #[inline]
    pub(super) fn admit_share(
        &self,
        arrivals: &mut Arrivals,
        cost: u32,
        shares: u32,
        now: u64,
        deadline: u64,
    ) -> Decision {
        if cost == 0 {
            return Decision::At(now);
        }
        let shares = u64::from(shares);
        let latest = now.saturating_add(self.max_wait);
        let mut at = now;
        for (limit, arrival) in self.zip_with_arrivals(arrivals) {
            let price = limit.price(cost);
            if price > limit.capacity {
                return Decision::NeverPasses;
            }
            // Caps the arrival time. It can exceed this bound only after a change of the settings.
            *arrival = (*arrival).min(latest.saturating_add(limit.capacity.saturating_mul(shares)));
            let price = price.saturating_mul(shares).min(limit.capacity);
            at = at.max(arrival.saturating_add(price).saturating_sub(limit.capacity));
        }
        if at > latest || (at > now && at >= deadline) {
            return Decision::Exceeded(Duration::from_nanos(at.saturating_sub(now)));
        }
        for (limit, arrival) in self.zip_with_arrivals(arrivals) {
            let price = limit.price(cost).saturating_mul(shares);
            *arrival = at.max(*arrival).saturating_add(price);
        }
        Decision::At(at)
    }

    pub(super) fn refund(&self, arrivals: &mut Arrivals, cost: u32) {
        for (limit, arrival) in self.zip_with_arrivals(arrivals) {
            *arrival = arrival.saturating_sub(limit.price(cost));
        }
    }

    pub(super) fn usage(&self, arrivals: Arrivals, now: u64) -> Usage {
        let limits = self.list().iter().zip(arrivals.0);
        let usages = limits.map(|(limit, arrival)| limit.usage(arrival.saturating_sub(now)));
        usages.max().unwrap_or(Usage::NONE)
    }

    /// Returns true if the decision depends on the key's state: the call is neither free nor above
    /// a burst.
    pub(super) fn needs_state(&self, cost: u32) -> bool {
        let mut limits = self.list().iter();
        cost > 0 && limits.all(|limit| limit.price(cost) <= limit.capacity)
    }

    pub(super) const fn max_wait(&self) -> Duration {
        Duration::from_nanos(self.max_wait)
    }

    pub(super) fn list(&self) -> &[Limit] {
        self.all.get(..self.rates.len()).unwrap_or(&self.all)
    }

    #[inline]
    fn zip_with_arrivals<'a>(
        &'a self,
        arrivals: &'a mut Arrivals,
    ) -> impl Iterator<Item = (&'a Limit, &'a mut u64)> {
        self.list().iter().zip(&mut arrivals.0)
    }

    /// Returns the units that remain of each limit.
    pub(super) fn remaining(&self, mut arrivals: Arrivals, now: u64) -> Vec<Remaining> {
        let limits = self.zip_with_arrivals(&mut arrivals).zip(&self.rates);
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

    /// Converts the time until `old` is full again to the time until this limit is.
    fn carry_over(&self, old: &Self, used: u64) -> u64 {
        let scale = |time: u64| {
            let scaled = u128::from(time).saturating_mul(self.interval.into());
            let scaled = scaled.checked_div(old.interval.into()).unwrap_or(0);
            u64::try_from(scaled).unwrap_or(u64::MAX)
        };
        // Waiting calls were charged beyond the burst. They delay new calls no longer than before.
        let debt = used.saturating_sub(old.capacity);
        let mut most = self.capacity.saturating_add(debt.min(scale(debt)));
        if self.interval <= old.interval {
            most = most.saturating_sub(scale(old.capacity.saturating_sub(used)));
        }
        scale(used).min(most)
    }

    fn usage(&self, used: u64) -> Usage {
        if used.saturating_add(self.interval) > self.capacity {
            return Usage::ALL;
        }
        let used = u128::from(used).saturating_mul(Usage::ALL.0);
        Usage(used.div_ceil(self.capacity.max(1).into()))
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
