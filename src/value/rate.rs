//! A number of units per period, for rate limits and quotas.

use std::fmt;
use std::time::Duration;

use super::ConfigError;

/// A number of units per period, such as 10 a second.
///
/// In a settings file, write `"10/s"`, `"600 per minute"` or `"50/5s"`. A [burst](Self::burst)
/// needs a table: `{ count = 600, period = "1m", burst = 20 }`.
///
/// ```
/// use mainstay::Rate;
///
/// let rate = Rate::per_minute(600).burst(20); // 10 a second on average, and at most 20 at once
/// assert_eq!(rate.to_string(), "600 per 60s");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Rate {
    pub(crate) count: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) period: Duration,
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    burst: Option<u32>,
}

/// The longest time that a used-up limit may take to refill. It keeps sums of instants from
/// overflowing.
const LONGEST_REFILL: Duration = Duration::from_hours(10 * 365 * 24);

impl Rate {
    /// Allows `count` units in `period`. Range: at least 1, and a period above zero.
    pub const fn new(count: u32, period: Duration) -> Self {
        Self {
            count,
            period,
            burst: None,
        }
    }

    /// Allows `count` units a second.
    pub const fn per_second(count: u32) -> Self {
        Self::new(count, Duration::from_secs(1))
    }

    /// Allows `count` units a minute.
    pub const fn per_minute(count: u32) -> Self {
        Self::new(count, Duration::from_mins(1))
    }

    /// Allows `count` units an hour.
    pub const fn per_hour(count: u32) -> Self {
        Self::new(count, Duration::from_hours(1))
    }

    /// Allows `count` units a day.
    pub const fn per_day(count: u32) -> Self {
        Self::new(count, Duration::from_hours(24))
    }

    /// The most units that can pass at once, after a pause. Default: the count. Range: at least 1.
    ///
    /// In any time span, at most the burst plus the units that are refilled in that span pass. So
    /// after a pause, up to twice the count can pass within one period. With a burst of 1, requests
    /// pass one by one.
    pub const fn burst(mut self, burst: u32) -> Self {
        self.burst = Some(burst);
        self
    }

    /// Returns the most units that can pass at once.
    pub(crate) fn units(&self) -> u32 {
        self.burst.unwrap_or(self.count)
    }

    /// Returns the time for one unit, in nanoseconds. Rounded up, so that the limit is never
    /// exceeded.
    pub(crate) fn interval(&self) -> u64 {
        let interval = self
            .period
            .as_nanos()
            .div_ceil(u128::from(self.count.max(1)));
        u64::try_from(interval).unwrap_or(u64::MAX)
    }

    /// Returns the time in which all [`units`](Self::units) are refilled, in whole seconds, rounded
    /// up.
    pub(crate) fn window(&self) -> u64 {
        self.seconds_for(self.units())
    }

    /// Returns the time in which `units` are refilled, in whole seconds, rounded up.
    pub(crate) fn seconds_for(&self, units: u32) -> u64 {
        let nanos = self.period.as_nanos().saturating_mul(units.into());
        let second = u128::from(self.count.max(1)).saturating_mul(1_000_000_000);
        u64::try_from(nanos.div_ceil(second)).unwrap_or(u64::MAX)
    }

    /// Returns the units that are refilled in `seconds`, rounded down.
    pub(crate) fn units_in(&self, seconds: u64) -> u64 {
        let nanos = Duration::from_secs(seconds).as_nanos();
        let units = nanos.saturating_mul(self.count.into());
        let units = units.checked_div(self.period.as_nanos()).unwrap_or(0);
        u64::try_from(units).unwrap_or(u64::MAX)
    }

    /// Returns the number of limits in `all` with the same period and a lower count.
    pub(crate) fn rank(&self, all: &[Self]) -> usize {
        let is_below = |other: &&Self| other.period == self.period && other.count < self.count;
        all.iter().filter(is_below).count()
    }

    /// After a reconfiguration from `old` to `new`, returns the index in `old` of the limit whose
    /// used units this limit inherits.
    ///
    /// That is the limit with the same period, or else the removed limit with the nearest period. A
    /// limit that is only added has none.
    pub(crate) fn predecessor(&self, new: &[Self], old: &[Self]) -> Option<usize> {
        let indexed = || old.iter().enumerate();
        let same_period = || indexed().filter(|(_, old)| old.period == self.period);
        let is_gone = |old: &Self| new.iter().all(|new| new.period != old.period);
        let distance = |old: &Self| old.period.div_duration_f64(self.period).ln().abs();
        let same = same_period().find(|(_, old)| old.count == self.count);
        let changed = || same_period().find(|(_, rate)| rate.rank(old) == self.rank(new));
        let replaced = || {
            let gone = indexed().filter(|(_, old)| is_gone(old));
            gone.min_by(|(_, a), (_, b)| distance(a).total_cmp(&distance(b)))
        };
        let (index, _) = same.or_else(changed).or_else(replaced)?;
        Some(index)
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        if self.count == 0 {
            return Err(ConfigError::new("count", 0, "at least 1"));
        }
        if self.period.is_zero() {
            return Err(ConfigError::duration("period", self.period, "above zero"));
        }
        if self.burst == Some(0) {
            return Err(ConfigError::new("burst", 0, "at least 1"));
        }
        if u128::from(self.interval()).saturating_mul(self.units().into())
            > LONGEST_REFILL.as_nanos()
        {
            let allowed = "short enough for the burst to come back within ten years";
            let error = ConfigError::duration("period", self.period, allowed);
            // The default burst comes back in one period, whatever the count is.
            return Err(match self.burst {
                Some(burst) => error.given("count", self.count).given("burst", burst),
                None => error,
            });
        }
        Ok(())
    }
}

impl Rate {
    /// Lists limits with their bursts, for the log.
    pub(crate) fn describe_all(rates: &[Self]) -> String {
        let describe = |rate: &Self| match rate.burst {
            Some(burst) => format!("{rate} with a `burst` of {burst}"),
            None => rate.to_string(),
        };
        let texts: Vec<_> = rates.iter().map(describe).collect();
        texts.join(" and ")
    }
}

/// For example `10 per 1s`.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} per {:?}", self.count, self.period)
    }
}
