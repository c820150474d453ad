//! Settings of the client layer.

use std::time::Duration;

use crate::error::ConfigError;

/// Settings that decide how much of the remaining time the next service receives.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct DeadlineClientConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) margin: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) max: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) min: Duration,
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub(super) send_priority: bool,
    pub(super) enabled: bool,
}

impl Default for DeadlineClientConfig {
    fn default() -> Self {
        Self {
            margin: Duration::from_millis(5),
            max: Duration::MAX,
            min: Duration::ZERO,
            send_priority: false,
            enabled: true,
        }
    }
}

impl DeadlineClientConfig {
    crate::settings::setters! {
        /// The time to subtract from the remaining time. It allows for the network in both
        /// directions, and for the caller's own work on the response. Default: 5 ms.
        ///
        /// **tonic ends a call when `grpc-timeout` passes, so there the margin shortens the call.**
        /// A margin above a tenth of the stack's deadline can also keep a hung server's circuit
        /// closed. [`Duration::ZERO`] avoids both, but leaves no time for a fallback.
        pub const fn margin(margin: Duration);

        /// The longest time that the next service receives. Default: [`Duration::MAX`], which is no
        /// limit. Range: above zero, and at least [`min`](Self::min).
        ///
        /// With tonic, it includes the round trip.
        pub const fn max(max: Duration);

        /// The shortest time that is worth a call. With less time left, the call is rejected
        /// without being made. Default: zero, which means the shortest time that the formats can
        /// express.
        pub const fn min(min: Duration);

        /// Whether the next service receives the [`Priority`](crate::Priority) of the call.
        /// Default: `false`.
        ///
        /// If it does, a priority that a forwarded request carries is replaced or removed.
        pub const fn send_priority(send_priority: bool);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as the layer does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.max.is_zero() {
            return Err(ConfigError::duration("max", self.max, "above zero"));
        }
        if self.min > self.max {
            let error = ConfigError::duration("min", self.min, "at most `max`");
            return Err(error.given("max", self.max));
        }
        Ok(())
    }
}
