//! Settings of the server layer.

use std::time::Duration;

use crate::error::ConfigError;
use crate::value::{IntoRatio, Ratio};

/// Settings that decide how much time a request has.
///
/// `max` and `default_time` limit the time until the response headers. The body ends at the
/// deadline that the caller sent. If the caller sent none, the body may stream without limit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct DeadlineServerConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) max: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) default_time: Duration,
    pub(super) expired: Expired,
    pub(super) refusals_max: Ratio,
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "std::ops::Not::not"))]
    pub(super) trust_priority: bool,
    pub(super) enabled: bool,
}

/// How to handle a request that has no time left when it arrives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Expired {
    /// Reject it, up to [`refusals_max`](DeadlineServerConfig::refusals_max).
    #[default]
    Refuse,
    /// Count it and admit it, to measure how many requests would be rejected.
    Observe,
}

impl Default for DeadlineServerConfig {
    fn default() -> Self {
        Self {
            max: Duration::MAX,
            default_time: Duration::MAX,
            expired: Expired::Refuse,
            refusals_max: Ratio::ONE,
            trust_priority: false,
            enabled: true,
        }
    }
}

/// The default settings with this [`default_time`](DeadlineServerConfig::default_time).
impl From<Duration> for DeadlineServerConfig {
    fn from(default_time: Duration) -> Self {
        Self::default().default_time(default_time)
    }
}

impl DeadlineServerConfig {
    crate::settings::setters! {
        /// The longest time that any request has. Default: [`Duration::MAX`], which is no limit.
        /// Range: above zero.
        ///
        /// It also shortens a deadline that the caller sent, for the body as well.
        pub const fn max(max: Duration);

        /// The time of a request that carries no valid deadline. Default: [`Duration::MAX`], which
        /// is no limit except [`max`](Self::max). Range: above zero.
        ///
        /// A time above `max` is cut to `max`, and a stack logs a warning.
        pub const fn default_time(default_time: Duration);

        /// How to handle a request that has no time left when it arrives. Default:
        /// [`Expired::Refuse`].
        pub const fn expired(expired: Expired);

        /// The largest share of the requests arriving in 10 s that may be rejected because they
        /// have no time left. Other expired requests are admitted. Default: 1, which is all.
        ///
        /// Set a smaller share if peers may send wrong values: a peer that always sends nonsense is
        /// then not rejected completely. A share between 0 and 1 costs every request a clock read
        /// and a lock.
        pub fn refusals_max(refusals_max: impl IntoRatio);

        /// Whether each request gets the [`Priority`](crate::Priority) that its caller sent.
        /// Default: `false`, which removes the field from the request.
        ///
        /// A caller can claim any priority. So turn it on only if all callers are your own
        /// services.
        pub const fn trust_priority(trust_priority: bool);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Returns the time of a request without a deadline, or zero if `default_time` is not set or
    /// the layer is off.
    #[cfg(feature = "stack")]
    pub(crate) fn default_time_or_zero(&self) -> Duration {
        if self.enabled && self.default_time != Duration::MAX {
            self.default_time.min(self.max)
        } else {
            Duration::ZERO
        }
    }

    pub(crate) fn is_default_time_above_max(&self) -> bool {
        self.default_time != Duration::MAX && self.default_time > self.max
    }

    /// Checks the settings, as the layer does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.refusals_max.check("refusals_max")?;
        for (field, time) in [("max", self.max), ("default_time", self.default_time)] {
            if time.is_zero() {
                return Err(ConfigError::duration(field, time, "above zero"));
            }
        }
        Ok(())
    }
}
