//! Settings of the limit on request bodies.

use std::time::Duration;

use crate::error::ConfigError;
use crate::settings::Defaulted;

/// Settings of a [`RequestBodyLayer`](super::RequestBodyLayer): how slowly a request body may
/// arrive.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct RequestBodyConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) idle: Defaulted<Duration>,
    pub(super) min_rate: u32,
    pub(crate) enabled: bool,
}

impl Default for RequestBodyConfig {
    fn default() -> Self {
        Self {
            idle: Defaulted::unset(Duration::from_secs(10)),
            min_rate: 500,
            enabled: true,
        }
    }
}

/// The default settings with this [`idle`](RequestBodyConfig::idle).
impl From<Duration> for RequestBodyConfig {
    fn from(idle: Duration) -> Self {
        Self::default().idle(idle)
    }
}

impl RequestBodyConfig {
    crate::settings::setters! {
        /// The longest wait for more data. Default: 10 s; in a stack, at most half of the timeout.
        /// Range: above zero. [`Duration::MAX`] means no limit.
        pub const fn idle(idle: Duration) = Defaulted::set;

        /// The lowest rate in bytes a second. A body is ended when it has fallen behind this rate
        /// by [`idle`](Self::idle). Default: 500. With 0, any data is enough.
        pub const fn min_rate(bytes_per_second: u32);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as the layer does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.idle.is_zero() {
            return Err(ConfigError::duration("idle", *self.idle, "above zero"));
        }
        Ok(())
    }
}
