//! Settings of a throttle.

use std::time::Duration;

use crate::error::ConfigError;
use crate::value::{IntoRatio, Ratio};

/// Settings of a [`ThrottleLayer`](super::ThrottleLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct ThrottleConfig {
    pub(super) accept_ratio: Ratio,
    pub(super) max_rejected: Ratio,
    pub(super) padding: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) window: Duration,
    pub(super) count_rate_limits: bool,
    pub(super) enabled: bool,
}

impl Default for ThrottleConfig {
    fn default() -> Self {
        Self {
            accept_ratio: Ratio::hundredths(50),
            max_rejected: Ratio::hundredths(90),
            padding: 8,
            window: Duration::from_secs(30),
            count_rate_limits: false,
            enabled: true,
        }
    }
}

impl ThrottleConfig {
    crate::settings::setters! {
        /// The share of the calls that the service must accept. Below it, the throttle rejects
        /// calls. Default: 50 %. Range: above zero, below 100 %.
        ///
        /// It is `1 / K` in the formula of the SRE book. With 50 %, an overloaded service gets
        /// twice as many calls as it accepts.
        pub fn accept_ratio(accept_ratio: impl IntoRatio);

        /// The largest share of the calls that the throttle rejects. The other calls show when the
        /// service has recovered. Default: 90 %. Range: below 100 %.
        pub fn max_rejected(max_rejected: impl IntoRatio);

        /// A number that is added to the calls of the window, so that a few calls have little
        /// effect. It also sets the [number of overloads](super#the-share-of-rejections) that the
        /// first rejection needs. Default: 8, as in gRPC. Range: at least 1.
        pub const fn padding(padding: u32);

        /// The time for which a call counts. Default: 30 s. Range: 1 s to 1 h.
        pub const fn window(window: Duration);

        /// Whether a 429 or `RESOURCE_EXHAUSTED` counts as overload. Default: `false`, because such
        /// a response often concerns only one tenant or route.
        ///
        /// Turn it on for a service that sheds load with these responses, as many gRPC servers do.
        /// It applies to all overloads that a breaker does not [count](crate::Failure::is_counted).
        pub const fn count_rate_limits(count_rate_limits: bool);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as [`ThrottleLayer::new`](super::ThrottleLayer::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.accept_ratio == Ratio::ZERO || self.accept_ratio >= Ratio::ONE {
            let allowed = "above 0 and below 1";
            return Err(ConfigError::new("accept_ratio", self.accept_ratio, allowed));
        }
        self.max_rejected.check("max_rejected")?;
        if self.max_rejected == Ratio::ONE {
            let allowed = "below 1, so that some calls reach the service";
            return Err(ConfigError::new("max_rejected", self.max_rejected, allowed));
        }
        if self.padding == 0 {
            return Err(ConfigError::new("padding", 0, "at least 1"));
        }
        if !(Duration::from_secs(1)..=Duration::from_hours(1)).contains(&self.window) {
            return Err(ConfigError::duration(
                "window",
                self.window,
                "from 1s to 1h",
            ));
        }
        Ok(())
    }
}
