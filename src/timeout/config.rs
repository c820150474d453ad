//! Settings of a timeout.

use std::time::Duration;

use crate::error::ConfigError;
use crate::settings::Defaulted;

/// Sets how long a call may take.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct TimeoutConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) limit: Defaulted<Duration>,
    pub(crate) enabled: bool,
}

impl Default for TimeoutConfig {
    fn default() -> Self {
        Self {
            limit: Defaulted::unset(Duration::from_secs(30)),
            enabled: true,
        }
    }
}

/// The default settings with this [`limit`](TimeoutConfig::limit).
impl From<Duration> for TimeoutConfig {
    fn from(limit: Duration) -> Self {
        Self::default().limit(limit)
    }
}

impl TimeoutConfig {
    crate::settings::setters! {
        /// The maximum duration of a call, measured from the first poll that is pending. Default:
        /// 30 s. Range: above zero. [`Duration::MAX`] means no limit.
        pub const fn limit(limit: Duration) = Defaulted::set;

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there, but the deadline of a client's stack still ends them. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as [`TimeoutLayer::new`](super::TimeoutLayer::new) does.
    ///
    /// # Errors
    /// Returns an error if a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.limit.is_zero() {
            return Err(ConfigError::duration("limit", *self.limit, "above zero"));
        }
        Ok(())
    }
}
