//! The settings of a leader layer.

use std::time::Duration;

use crate::coordination::Timing;
use crate::error::ConfigError;

/// Settings of a [`LeaderLayer`](super::LeaderLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct LeaderConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) min_remaining: Duration,
    pub(crate) enabled: bool,
}

impl Default for LeaderConfig {
    fn default() -> Self {
        Self {
            min_remaining: Duration::ZERO,
            enabled: true,
        }
    }
}

impl LeaderConfig {
    crate::settings::setters! {
        /// Rejects a call if less than `left` remains until the leader has to stop without a
        /// renewal. Default: zero, so every call may start. Range: below the ttl less the margin.
        ///
        /// A lease is first renewed after a third of its ttl. If this setting is above two thirds
        /// of the ttl, less the margin and the duration of a renewal, a healthy leader rejects
        /// calls.
        pub const fn min_remaining(left: Duration);

        /// Turns the layer on or off. Default: `true`.
        ///
        /// **With a layer that is off, every node runs every request, whichever node leads.
        /// Followers then write too.** Turn it off only if no other node can write, for example
        /// while no leader can be elected and only one node gets requests.
        ///
        /// - Requests get no fencing token, and lose one that a client sent. So a
        ///   [`FencingLayer`](crate::coordination::FencingLayer) at the resource still rejects their
        ///   writes, unless it lets requests without a token pass.
        /// - Calls that are running stay bound to their term.
        /// - Calls that began while the layer was off are not stopped when it is turned on, and a
        ///   leader that resigns does not wait for them.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings for leases with `timing`.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self, timing: &Timing) -> Result<(), ConfigError> {
        if self.min_remaining >= timing.ttl().saturating_sub(timing.margin()) {
            let allowed = "below the ttl less the margin";
            let error = ConfigError::duration("min_remaining", self.min_remaining, allowed);
            return Err(error
                .given("ttl", timing.ttl())
                .given("margin", timing.margin()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::TimingConfig;

    #[test]
    fn min_remaining_must_be_below_usable_lease() {
        let ms = Duration::from_millis;
        let timing = TimingConfig::default().ttl(ms(1000)).margin(ms(100));
        let timing = Timing::new(timing).unwrap();
        let check = |left| {
            LeaderConfig::default()
                .min_remaining(left)
                .validate(&timing)
        };
        for left in [Duration::ZERO, ms(1), Duration::from_nanos(899_999_999)] {
            assert_eq!(check(left), Ok(()), "{left:?}");
        }
        for left in [ms(900), ms(901), Duration::MAX] {
            assert_eq!(check(left).unwrap_err().field(), "min_remaining");
        }
        let message = check(ms(900)).unwrap_err().to_string();
        assert_eq!(
            message,
            "min_remaining is 900ms, but must be below the ttl less the margin; `ttl` is 1s; \
             `margin` is 100ms"
        );
    }
}
