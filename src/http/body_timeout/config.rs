//! Time limits of a body.

use std::time::Duration;

use crate::context::Deadline;
use crate::error::ConfigError;
use crate::settings::Defaulted;

/// The time limits of a response body.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct BodyTimeoutConfig {
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) first: Defaulted<Duration>,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(crate) idle: Defaulted<Duration>,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) total: Duration,
    pub(super) enabled: bool,
}

impl Default for BodyTimeoutConfig {
    fn default() -> Self {
        Self {
            first: Defaulted::unset(Duration::from_secs(30)),
            idle: Defaulted::unset(Duration::from_secs(30)),
            total: Duration::MAX,
            enabled: true,
        }
    }
}

/// The default settings with this [`idle`](BodyTimeoutConfig::idle) limit.
impl From<Duration> for BodyTimeoutConfig {
    fn from(idle: Duration) -> Self {
        Self::default().idle(idle)
    }
}

impl BodyTimeoutConfig {
    crate::settings::setters! {
        /// The maximum time from the response headers to the first frame. Default: 30 s, or an
        /// [`idle`](Self::idle) that you set, if that is longer. Range: above zero;
        /// [`Duration::MAX`] means no limit.
        pub const fn first(first: Duration) = Defaulted::set;

        /// The maximum time that a reader waits for each frame after the first. Time without a
        /// waiting reader does not count. Default: 30 s. Range: above zero; [`Duration::MAX`] means
        /// no limit.
        pub const fn idle(idle: Duration) = Defaulted::set;

        /// The maximum time from the response headers to the end of the body. Default:
        /// [`Duration::MAX`], which means no limit. Range: above zero.
        pub const fn total(total: Duration);

        /// Turns the layer on or off. Calls pass through a layer that is off as if it were not
        /// there. In a stack, a deadline still ends their bodies. Default: `true`.
        pub const fn enabled(enabled: bool);
    }

    /// Checks the settings, as [`BodyTimeoutLayer::new`](super::BodyTimeoutLayer::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        for (field, value) in [
            ("first", *self.first),
            ("idle", *self.idle),
            ("total", self.total),
        ] {
            if value.is_zero() {
                return Err(ConfigError::duration(field, value, "above zero"));
            }
        }
        Ok(())
    }
}

impl BodyTimeoutConfig {
    /// Returns `first`. If the user set only `idle`, the default of `first` is raised to at least
    /// `idle`.
    fn first_limit(&self) -> Duration {
        if self.idle.is_set() && !self.first.is_set() {
            self.first.max(*self.idle)
        } else {
            *self.first
        }
    }

    /// Returns the limits of a body with this deadline.
    pub(super) fn limits(&self, deadline: Deadline) -> BodyLimits {
        if self.enabled {
            BodyLimits {
                first: self.first_limit(),
                idle: *self.idle,
                total: self.total,
                deadline,
            }
        } else {
            BodyLimits::until(Deadline::NEVER)
        }
    }
}

/// The validated limits of one body, and its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct BodyLimits {
    pub(super) first: Duration,
    pub(super) idle: Duration,
    pub(super) total: Duration,
    pub(super) deadline: Deadline,
}

impl BodyLimits {
    /// Validates `config`. The result has no deadline.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn new(config: &BodyTimeoutConfig) -> Result<Self, ConfigError> {
        config.validate()?;
        Ok(config.limits(Deadline::NEVER))
    }

    /// A deadline without other limits.
    pub const fn until(deadline: Deadline) -> Self {
        Self {
            first: Duration::MAX,
            idle: Duration::MAX,
            total: Duration::MAX,
            deadline,
        }
    }

    /// Adds a deadline. The earlier one applies if there already is one.
    pub fn deadline(mut self, deadline: Deadline) -> Self {
        self.deadline = self.deadline.sooner(deadline);
        self
    }

    /// Returns true if there is no limit, so that the clock need not be read.
    pub(super) fn is_unlimited(&self) -> bool {
        *self == Self::until(Deadline::NEVER)
    }

    /// Returns the deadline, and the end of `total` for a body that starts now.
    #[cfg(feature = "bulkhead")]
    pub(crate) fn ends(&self) -> (Option<crate::time::Instant>, Option<crate::time::Instant>) {
        let has_total = self.total < Duration::MAX;
        let total = has_total.then(|| crate::time::after(crate::time::now(), self.total));
        (self.deadline.instant(), total.flatten())
    }

    /// Returns true if a limit starts at the response headers, so that their arrival time must be
    /// recorded.
    pub(super) fn has_limit_from_headers(&self) -> bool {
        self.first.min(self.total) < Duration::MAX
    }
}
