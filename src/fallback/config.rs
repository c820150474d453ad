//! Settings of a fallback.

/// Settings of a [`FallbackLayer`](super::FallbackLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct FallbackConfig {
    pub(super) enabled: bool,
}

impl Default for FallbackConfig {
    fn default() -> Self {
        Self { enabled: true }
    }
}

impl FallbackConfig {
    crate::settings::setters! {
        /// Turns the layer on or off. While it is off, callers get the failures. It still
        /// rejects a call whose inner service is not ready by the deadline. Default: `true`.
        pub const fn enabled(enabled: bool);
    }
}
