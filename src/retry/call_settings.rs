//! The settings that a call reads at its start, and keeps until its end.

use std::num::NonZeroU64;
use std::time::Duration;

use super::{Nested, RetryConfig};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct CallSettings {
    pub(super) attempts: u32,
    pub(super) nested: Nested,
    pub(super) max_elapsed: Duration,
    pub(super) is_enabled: bool,
    pub(super) is_batch: bool,
}

impl CallSettings {
    #[inline]
    pub(super) fn of(config: &RetryConfig) -> Self {
        Self {
            attempts: *config.attempts,
            nested: config.nested,
            max_elapsed: config.max_elapsed,
            is_enabled: config.enabled,
            is_batch: *config.max_waiting > 0,
        }
    }

    /// Returns the default settings with this number of attempts.
    #[inline]
    pub(super) fn default_with_attempts(attempts: NonZeroU64) -> Self {
        Self {
            attempts: u32::try_from(attempts.get()).unwrap_or(u32::MAX),
            nested: Nested::PassThrough,
            max_elapsed: Duration::MAX,
            is_enabled: true,
            is_batch: false,
        }
    }

    /// Returns `attempts` if all other fields have their defaults. That number then stands for all
    /// these settings, so a call can read them with one atomic load.
    pub(super) fn attempts_if_rest_is_default(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.attempts.into()).filter(|it| Self::default_with_attempts(*it) == *self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_settings_can_be_packed_and_unpacked() {
        let settings = CallSettings::of(&RetryConfig::default());
        let packed = settings.attempts_if_rest_is_default();
        assert_eq!(
            packed.map(CallSettings::default_with_attempts),
            Some(settings)
        );
    }

    #[test]
    fn settings_of_a_disabled_layer_cannot_be_packed() {
        let disabled = CallSettings::of(&RetryConfig::default().enabled(false));
        assert_eq!(disabled.attempts_if_rest_is_default(), None);
    }
}
