//! Settings of hedging.

use std::time::Duration;

use crate::error::ConfigError;
use crate::value::{IntoRatio, Ratio};

/// Settings of a [`HedgeLayer`](super::HedgeLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct HedgeConfig {
    pub(super) share: Ratio,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) min_delay: Duration,
    pub(super) min_calls: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) window: Duration,
    pub(super) enabled: bool,
}

impl Default for HedgeConfig {
    fn default() -> Self {
        Self {
            share: Ratio::hundredths(5),
            min_delay: Duration::from_millis(1),
            min_calls: 100,
            window: Duration::from_secs(15),
            enabled: true,
        }
    }
}

/// The default settings with this [`share`](HedgeConfig::share).
impl From<Ratio> for HedgeConfig {
    fn from(share: Ratio) -> Self {
        Self::default().share(share)
    }
}

/// The default settings with this [`share`](HedgeConfig::share).
impl From<f64> for HedgeConfig {
    fn from(share: f64) -> Self {
        Self::default().share(share)
    }
}

impl HedgeConfig {
    crate::settings::setters! {
        /// The largest share of the calls that is hedged. Default: 5 %. Range: above zero, at most
        /// 50 %.
        ///
        /// It also sets the delay. With 5 %, a call is hedged once it has taken longer than 95 % of
        /// the recent calls.
        pub fn share(share: impl IntoRatio);

        /// The shortest delay before a hedge. Default: 1 ms.
        ///
        /// Set it to a duration that is good enough for your callers. A fast service then gets no
        /// hedges.
        pub const fn min_delay(min_delay: Duration);

        /// The number of durations that must be known before the first hedge. Default: 100. Range:
        /// at least 1.
        pub const fn min_calls(min_calls: u32);

        /// The length of a window. The delay is derived from the calls of the current and the
        /// previous window. A window with fewer than [`min_calls`](Self::min_calls) calls lasts
        /// longer. Default: 15 s. Range: above zero.
        pub const fn window(window: Duration);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as [`HedgeLayer::new`](super::HedgeLayer::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.share == Ratio::ZERO || self.share > Ratio::hundredths(50) {
            return Err(ConfigError::new(
                "share",
                self.share,
                "above 0 and at most 0.5",
            ));
        }
        if self.min_calls == 0 {
            return Err(ConfigError::new("min_calls", 0, "at least 1"));
        }
        if self.window.is_zero() {
            return Err(ConfigError::duration("window", self.window, "above zero"));
        }
        Ok(())
    }
}
