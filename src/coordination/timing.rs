//! The durations of leases, margins and quarantines.

use std::time::Duration;

use crate::error::ConfigError;

/// The durations of an election. All its members must use the same values.
#[derive(Clone, Copy, Debug, PartialEq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct TimingConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    ttl: Duration,
    drift: f64,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    tick: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    margin: Duration,
}

impl Default for TimingConfig {
    fn default() -> Self {
        Self {
            ttl: Duration::from_secs(2),
            drift: 0.1,
            tick: Duration::from_millis(1),
            margin: Duration::from_millis(200),
        }
    }
}

impl TimingConfig {
    crate::settings::setters! {
        /// The length of a lease on its holder's clock, counted from before the first request.
        /// Default: 2 s. Range: 10 ticks to one day.
        pub const fn ttl(ttl: Duration);

        /// The largest difference between the rate of any member's clock and true time, as a
        /// fraction: 0.01 is 1 %. Default: 0.1. Range: 0 to 0.5.
        ///
        /// Time daemons slew a clock to correct it, and leases are measured on the slewed clock.
        /// chrony slews by up to 1/12, unless `maxslewrate` is lower. On Linux no daemon can change
        /// a rate by more than 0.1 (`chrony.conf(5)`).
        ///
        /// Set a smaller value only if the daemon of every member is limited to it. Otherwise two
        /// nodes may hold the lease at once. Compared with 0.01, a drift of 0.1 makes failover
        /// longer by a fifth of the ttl.
        pub const fn drift(drift: f64);

        /// The coarsest resolution of any member's clock. Default: 1 ms. Range: above zero.
        pub const fn tick(tick: Duration);

        /// How long before the end of its lease a holder stops. Allow enough time to stop all work
        /// that depends on the lease. Default: 200 ms. Range: below the ttl.
        pub const fn margin(margin: Duration);
    }

    /// Checks the durations.
    ///
    /// # Errors
    /// Returns an error if a value is out of its range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let Self {
            ttl,
            drift,
            tick,
            margin,
        } = *self;
        if tick.is_zero() {
            return Err(ConfigError::duration("tick", tick, "above zero"));
        }
        if ttl < tick.saturating_mul(10) || ttl > Duration::from_hours(24) {
            let error = ConfigError::duration("ttl", ttl, "10 ticks to one day");
            return Err(error.given("tick", tick));
        }
        if margin >= ttl {
            return Err(ConfigError::duration("margin", margin, "below the ttl").given("ttl", ttl));
        }
        if !(0.0..=0.5).contains(&drift) {
            return Err(ConfigError::new("drift", drift, "0 to 0.5"));
        }
        Ok(())
    }
}

/// Valid durations, and the values that are derived from them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    ttl: Duration,
    margin: Duration,
    held: Duration,
}

impl Timing {
    /// Checks the durations.
    ///
    /// # Errors
    /// Returns an error if a value is out of its range.
    pub fn new(config: impl Into<TimingConfig>) -> Result<Self, ConfigError> {
        let config = config.into();
        config.validate()?;
        let TimingConfig {
            ttl,
            drift,
            tick,
            margin,
        } = config;
        // Adds a tick and a nanosecond, so that rounding never makes the result too short.
        let scaled = ttl.mul_f64((1.0 + drift) / (1.0 - drift));
        let held = scaled
            .saturating_add(tick)
            .saturating_add(Duration::from_nanos(1));
        Ok(Self { ttl, margin, held })
    }

    /// The length of a lease on its holder's clock.
    pub const fn ttl(&self) -> Duration {
        self.ttl
    }

    /// How long before the end of the lease its holder stops.
    pub const fn margin(&self) -> Duration {
        self.margin
    }

    /// How long an acceptor keeps a lease, on its own clock: `ttl · (1 + drift) / (1 − drift) +
    /// tick`.
    ///
    /// This covers the worst case, in which the holder has the slowest clock and the acceptor the
    /// fastest (`PaxosLease` Revisited, the timing of exclusion).
    pub const fn held(&self) -> Duration {
        self.held
    }

    /// How long a restarted acceptor does not respond. A lease that it granted before may last that
    /// long.
    pub const fn quarantine(&self) -> Duration {
        self.held
    }

    /// Returns the delay before a message is sent again or a request is retried: a tenth of the
    /// ttl, with jitter.
    pub(super) fn retry_interval(&self, jitter: u64) -> Duration {
        with_jitter(divide(self.ttl, 10), jitter)
    }
}

/// Returns a random part of `wait`: `jitter` / 2⁶⁴ of it.
pub(super) fn random_part(wait: Duration, jitter: u64) -> Duration {
    let nanos = u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX);
    let scaled = u128::from(nanos).saturating_mul(u128::from(jitter)) >> 64u32;
    Duration::from_nanos(u64::try_from(scaled).unwrap_or(u64::MAX))
}

/// Returns `wait` changed by up to 10 %. `jitter` decides how much.
pub(super) fn with_jitter(wait: Duration, jitter: u64) -> Duration {
    let tenth = divide(wait, 10);
    let spread = random_part(tenth.saturating_mul(2), jitter);
    wait.saturating_sub(tenth).saturating_add(spread)
}

/// Returns `wait` divided by `divisor`.
pub(super) fn divide(wait: Duration, divisor: u32) -> Duration {
    wait.checked_div(divisor).unwrap_or(wait)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const NS: Duration = Duration::from_nanos(1);
    const DAY: Duration = Duration::from_hours(24);

    fn error_text(config: TimingConfig) -> String {
        Timing::new(config).unwrap_err().to_string()
    }

    #[test]
    fn value_out_of_range_is_rejected_with_name_and_range() {
        let config = TimingConfig::default();
        for (invalid, field, value, range) in [
            (config.tick(Duration::ZERO), "tick", "0", "above zero"),
            (config.ttl(Duration::ZERO), "ttl", "0", "10 ticks"),
            (config.ttl(10 * MS).tick(MS + NS), "ttl", "10ms", "10 ticks"),
            (config.ttl(DAY + NS), "ttl", "86400.000000001s", "one day"),
            (config.ttl(Duration::MAX), "ttl", "", "one day"),
            (config.tick(Duration::MAX), "ttl", "2s", "10 ticks"),
            (config.margin(2000 * MS), "margin", "2s", "below the ttl"),
            (config.margin(Duration::MAX), "margin", "", "below the ttl"),
            (config.drift(-0.000_001), "drift", "-0.000001", "0 to 0.5"),
            (config.drift(0.500_001), "drift", "0.500001", "0 to 0.5"),
            (config.drift(1.0), "drift", "1", "0 to 0.5"),
            (config.drift(f64::INFINITY), "drift", "inf", "0 to 0.5"),
            (config.drift(f64::NAN), "drift", "NaN", "0 to 0.5"),
        ] {
            assert_eq!(
                Timing::new(invalid).unwrap_err().field(),
                field,
                "{invalid:?}"
            );
            let text = error_text(invalid);
            assert!(text.contains(field) && text.contains(range), "{text}");
            assert!(text.contains(value), "{text}");
        }
    }

    #[test]
    fn values_at_the_edge_of_the_range_are_accepted() {
        let config = TimingConfig::default();
        let short = config.ttl(10 * MS).margin(9 * MS);
        for valid in [
            config,
            short,
            short.margin(Duration::ZERO),
            config.ttl(DAY),
            config.drift(0.0),
            config.drift(-0.0),
            config.drift(0.5),
            config.tick(NS),
        ] {
            assert!(Timing::new(valid).is_ok(), "{valid:?}");
        }
    }

    #[test]
    fn acceptor_keeps_a_lease_longer_than_any_holder() {
        let config = TimingConfig::default();
        for drift in [0.0, 0.01, 0.1, 0.5] {
            for ttl in [10 * MS, Duration::from_secs(2), DAY] {
                let timing = Timing::new(config.ttl(ttl).margin(MS).drift(drift)).unwrap();
                let holder_real_time = ttl.div_f64(1.0 - drift);
                let acceptor_real_time = timing.held().div_f64(1.0 + drift);
                assert!(acceptor_real_time > holder_real_time, "{drift} {ttl:?}");
                let longest = holder_real_time.mul_f64(1.0 + drift) + 2 * MS;
                assert!(timing.held() <= longest, "no longer than necessary");
                assert_eq!(timing.quarantine(), timing.held());
            }
        }
    }
}
