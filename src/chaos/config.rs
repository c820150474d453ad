//! Settings of injected faults.

use std::time::Duration;

use crate::error::ConfigError;
use crate::value::{IntoRatio, Ratio};

use super::policy::Fault;

/// Settings of a [`ChaosLayer`](super::ChaosLayer). The shares are of the calls that the layer
/// selects. Range: together at most 100 %.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct ChaosConfig {
    pub(super) enabled: bool,
    pub(super) fail: Ratio,
    pub(super) hang: Ratio,
    pub(super) lose_response: Ratio,
    /// The share of calls that get the response of `ChaosLayer::with_response`.
    pub(super) respond: Ratio,
    pub(super) delay: Ratio,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) delay_time: Duration,
    pub(super) delay_jitter: Ratio,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) lasts: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::off"))]
    pub(super) seed: Option<u32>,
}

impl Default for ChaosConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            fail: Ratio::ZERO,
            hang: Ratio::ZERO,
            lose_response: Ratio::ZERO,
            respond: Ratio::ZERO,
            delay: Ratio::ZERO,
            delay_time: Duration::from_secs(1),
            delay_jitter: Ratio::ZERO,
            lasts: Duration::from_mins(10),
            seed: None,
        }
    }
}

impl ChaosConfig {
    crate::settings::setters! {
        /// Starts or stops the faults. Default: `false`.
        pub const fn enabled(enabled: bool);

        /// The share of the calls that fail at once, without reaching the service. Default: 0.
        pub fn fail(fail: impl IntoRatio);

        /// The share of the calls that get no response, and do not reach the service. Default: 0.
        pub fn hang(hang: impl IntoRatio);

        /// The share of the calls that run, and then fail instead of returning their response.
        /// Default: 0.
        pub fn lose_response(lose_response: impl IntoRatio);

        /// The share of the calls that get your own response, without reaching the service. It
        /// needs [`with_response`](super::ChaosLayer::with_response). Default: 0.
        pub fn respond(respond: impl IntoRatio);

        /// The share of the calls that run, and whose result is then held back. Default: 0.
        pub fn delay(delay: impl IntoRatio);

        /// The longest time for which a result is held back. Default: 1 s. Range: above zero.
        pub const fn delay_time(delay_time: Duration);

        /// The random share of each delay. With 100 %, a delay is between zero and `delay_time`.
        /// Default: 0.
        pub fn delay_jitter(delay_jitter: impl IntoRatio);

        /// The time after which the faults end, from the creation of the layer or the last change
        /// of its settings. Default: 10 min. Range: above zero.
        pub const fn lasts(lasts: Duration);

        /// Makes the sequence of faults repeatable. Default: off, so each run has different faults.
        pub const fn seed(seed: u32) = Some;
    }

    /// Checks the settings, as [`ChaosLayer::new`](super::ChaosLayer::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.delay_jitter.check("delay_jitter")?;
        let mut left = Ratio::ONE.millionths();
        for fault in Fault::ALL {
            let share = fault.share(self);
            share.check(fault.label())?;
            let invalid = || self.share_error(fault);
            left = left.checked_sub(share.millionths()).ok_or_else(invalid)?;
        }
        for (field, time) in [("delay_time", self.delay_time), ("lasts", self.lasts)] {
            if time.is_zero() {
                return Err(ConfigError::duration(field, time, "above zero"));
            }
        }
        Ok(())
    }

    fn share_error(&self, fault: Fault) -> ConfigError {
        let allowed = "so small that the shares of all faults add up to at most 100%";
        let mut error = ConfigError::new(fault.label(), fault.share(self), allowed);
        for other in Fault::ALL {
            let share = other.share(self);
            if other != fault && share > Ratio::ZERO {
                error = error.given(other.label(), format_args!("{share}"));
            }
        }
        error
    }
}
