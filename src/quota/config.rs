//! Settings of a quota.

use std::time::Duration;

use crate::error::ConfigError;
use crate::settings::Defaulted;
use crate::value::Rate;

use super::Dimension;

/// Settings of a [`QuotaLayer`](super::QuotaLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct QuotaConfig {
    #[cfg_attr(feature = "serde", serde(deserialize_with = "Rate::list"))]
    pub(super) requests: Vec<Rate>,
    #[cfg_attr(feature = "serde", serde(deserialize_with = "Rate::list"))]
    pub(super) tokens: Vec<Rate>,
    #[cfg_attr(feature = "serde", serde(deserialize_with = "Rate::list"))]
    pub(super) input_tokens: Vec<Rate>,
    #[cfg_attr(feature = "serde", serde(deserialize_with = "Rate::list"))]
    pub(super) output_tokens: Vec<Rate>,
    pub(super) clients: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) max_wait: Defaulted<Duration>,
    pub(super) queue: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) max_report_age: Defaulted<Duration>,
    pub(super) enabled: bool,
}

impl Default for QuotaConfig {
    fn default() -> Self {
        Self {
            requests: Vec::new(),
            tokens: Vec::new(),
            input_tokens: Vec::new(),
            output_tokens: Vec::new(),
            clients: 1,
            max_wait: Defaulted::unset(Duration::from_secs(30)),
            queue: 1000,
            max_report_age: Defaulted::unset(Duration::from_mins(15)),
            enabled: true,
        }
    }
}

/// The default settings with this limit on [`requests`](QuotaConfig::requests).
impl From<Rate> for QuotaConfig {
    fn from(rate: Rate) -> Self {
        Self::default().requests([rate])
    }
}

impl QuotaConfig {
    /// The limits on the requests of this process, such as those of a minute and of a day. Default:
    /// none. Range: at most 4 limits.
    pub fn requests(mut self, limits: impl Into<Vec<Rate>>) -> Self {
        self.requests = limits.into();
        self
    }

    /// The limits on input and output tokens together. Default: none. Range: at most 4 limits.
    pub fn tokens(mut self, limits: impl Into<Vec<Rate>>) -> Self {
        self.tokens = limits.into();
        self
    }

    /// The limits on input tokens. Default: none. Range: at most 4 limits.
    pub fn input_tokens(mut self, limits: impl Into<Vec<Rate>>) -> Self {
        self.input_tokens = limits.into();
        self
    }

    /// The limits on output tokens. Default: none. Range: at most 4 limits.
    pub fn output_tokens(mut self, limits: impl Into<Vec<Rate>>) -> Self {
        self.output_tokens = limits.into();
        self
    }

    crate::settings::setters! {
        /// The number of processes that use the same account. After each response, this process
        /// uses at most its share of the quota that the service reports. Default: 1. Range: at
        /// least 1.
        ///
        /// If the number varies, set the highest one. The configured limits are not divided by it.
        pub const fn clients(clients: u32);

        /// The longest wait for quota. A call that would wait longer, or too close to its
        /// [`Deadline`](crate::Deadline), is rejected at once. Default: 30 s. Zero means that no
        /// call waits, and [`Duration::MAX`] means no limit.
        pub const fn max_wait(max_wait: Duration) = Defaulted::set;

        /// The maximum number of calls that wait. Default: 1000.
        pub const fn queue(queue: u32);

        /// The time after which a report of the service is forgotten, including a `Retry-After`.
        /// Otherwise one wrong date could stop all calls for years. Default: 15 min, or a finite
        /// [`max_wait`](Self::max_wait) that you set, if that is longer. Range: above zero.
        /// [`Duration::MAX`] means never.
        pub const fn max_report_age(max_report_age: Duration) = Defaulted::set;

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as [`QuotaLayer::new`](super::QuotaLayer::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        for dimension in Dimension::ALL {
            let limits = self.limits(dimension);
            if limits.len() > 4 {
                return Err(ConfigError::new(
                    dimension.label(),
                    limits.len(),
                    "at most 4 limits",
                ));
            }
            limits.iter().try_for_each(Rate::validate)?;
        }
        if self.clients == 0 {
            return Err(ConfigError::new("clients", 0, "at least 1"));
        }
        if self.max_report_age.is_zero() {
            let age = *self.max_report_age;
            return Err(ConfigError::duration("max_report_age", age, "above zero"));
        }
        Ok(())
    }

    /// Returns the effective `max_report_age`. Its default must not cut short a `max_wait` that the
    /// user has set.
    pub(super) fn effective_max_report_age(&self) -> Duration {
        let has_limit = self.max_wait.is_set() && *self.max_wait < Duration::MAX;
        if has_limit && !self.max_report_age.is_set() {
            self.max_report_age.max(*self.max_wait)
        } else {
            *self.max_report_age
        }
    }

    pub(super) fn limits(&self, dimension: Dimension) -> &[Rate] {
        match dimension {
            Dimension::Requests => &self.requests,
            Dimension::Tokens => &self.tokens,
            Dimension::InputTokens => &self.input_tokens,
            Dimension::OutputTokens => &self.output_tokens,
        }
    }
}
