//! The remaining units of one limit, either configured or reported by the service.

use std::time::Duration;

use crate::time::Instant;
use crate::value::Rate;

use super::Allowance;

/// A rounding error below this number of units does not cause a wait.
const EPSILON: f64 = 1e-6;

/// The share of a reported refill rate that the layer relies on. The rate is derived from rounded
/// numbers, and its error adds up during a call that takes minutes.
const RATE_SAFETY_FACTOR: f64 = 0.99;

/// The time between probes of a limit after its reset, until one probe has a response.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The units that remain of one limit. They are negative after calls that cost more than expected.
#[derive(Clone, Copy, Debug)]
pub(super) struct LimitBalance {
    pub(super) units: f64,
    updated: Instant,
    refill: Refill,
}

#[derive(Clone, Copy, Debug)]
enum Refill {
    Continuous {
        capacity: f64,
        per_second: f64,
    },
    /// An unknown number of units returns after `reset`. From then on, one call passes in each
    /// `interval`, to get a new report.
    After {
        reset: Duration,
        interval: Duration,
    },
}

impl LimitBalance {
    /// Creates a full balance for a configured limit.
    pub(super) fn configured(rate: Rate, now: Instant) -> Self {
        let capacity = f64::from(rate.units());
        let per_second = f64::from(rate.count) / rate.period.as_secs_f64();
        Self {
            units: capacity,
            updated: now,
            refill: Refill::Continuous {
                capacity,
                per_second,
            },
        }
    }

    /// Creates the balance of one of `clients` processes that share a reported limit. `second` is
    /// the true length of a reset of one second.
    pub(super) fn reported(
        allowance: Allowance,
        clients: u32,
        second: Duration,
        now: Instant,
    ) -> Self {
        let share = |units: u32| f64::from(units) / f64::from(clients);
        let Allowance {
            remaining,
            reset,
            limit,
            is_rounded,
        } = allowance;
        let refill = match limit {
            Some(limit) if limit > remaining && !reset.is_zero() => Refill::Continuous {
                capacity: share(limit),
                per_second: (share(limit) - share(remaining)) / reset.as_secs_f64(),
            },
            _ if is_rounded => Refill::After {
                reset: second,
                interval: second,
            },
            _ => Refill::After {
                reset,
                interval: PROBE_INTERVAL,
            },
        };
        Self {
            units: share(remaining),
            updated: now,
            refill,
        }
    }

    /// Carries over the used units of `old`. `self` must be full, and replaces `old`.
    pub(super) fn carry_over(&mut self, old: &Self) {
        self.add(old.units - old.capacity());
        let rates = self.per_second().zip(old.per_second());
        let speedup = rates.map_or(1.0, |(new, old)| new / old);
        if speedup >= 1.0 {
            // A higher limit with a smaller burst must not delay calls that could have passed.
            self.add((old.units - self.units).max(0.0));
        } else if self.units < 0.0 {
            // A negative balance takes as long to refill as at the old rate. At the new, lower rate
            // it could take years.
            self.units *= speedup;
        }
    }

    /// Returns the time since the last [`advance`](Self::advance).
    pub(super) fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.updated)
    }

    /// Adds the units that have returned by `now`.
    pub(super) fn advance(&mut self, now: Instant) {
        let elapsed = self.age(now);
        self.updated = self.updated.max(now);
        match self.refill {
            Refill::Continuous { per_second, .. } => self.add(per_second * elapsed.as_secs_f64()),
            Refill::After { ref mut reset, .. } => *reset = reset.saturating_sub(elapsed),
        }
    }

    /// Returns the wait of a call that costs `cost`, behind calls that cost `ahead`.
    ///
    /// A call needs at least one unit, because its cost may be unknown. It needs at most a full
    /// balance, or it would wait forever.
    pub(super) fn wait(&self, cost: f64, ahead: f64) -> Duration {
        let missing = ahead + cost.max(1.0).min(self.capacity()) - self.units;
        match self.refill {
            _ if missing < EPSILON => Duration::ZERO,
            Refill::Continuous { per_second, .. } => {
                Duration::try_from_secs_f64(missing / per_second).unwrap_or(Duration::MAX)
            }
            Refill::After { reset, .. } => reset,
        }
    }

    /// Deducts the cost of a call. Returns true if the call is a probe: no units remain, but the
    /// reported reset time has passed. The call is then sent to get a new report.
    pub(super) fn charge_call(&mut self, cost: f64) -> bool {
        let is_used_up = self.units < cost.max(1.0);
        self.units -= cost;
        match &mut self.refill {
            Refill::After { reset, interval } if is_used_up => {
                *reset = *interval;
                true
            }
            _ => false,
        }
    }

    /// Adds units, or removes them if the number is negative.
    pub(super) fn add(&mut self, units: f64) {
        self.units = (self.units + units).min(self.capacity());
    }

    /// Returns the units that return in each second, if they return continuously.
    pub(super) const fn per_second(&self) -> Option<f64> {
        match self.refill {
            Refill::Continuous { per_second, .. } => Some(per_second),
            Refill::After { .. } => None,
        }
    }

    /// Returns the units that have certainly been refilled when this balance is `age` old.
    pub(super) fn refilled_after(&self, age: Duration) -> f64 {
        match self.refill {
            Refill::Continuous { per_second, .. } => {
                RATE_SAFETY_FACTOR * per_second * age.as_secs_f64()
            }
            Refill::After { reset, .. } if age < reset.max(PROBE_INTERVAL) => 0.0,
            Refill::After { .. } => f64::INFINITY,
        }
    }

    pub(super) const fn capacity(&self) -> f64 {
        match self.refill {
            Refill::Continuous { capacity, .. } => capacity,
            Refill::After { .. } => f64::INFINITY,
        }
    }
}
