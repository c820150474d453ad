//! Settings of a fallback.

/// Settings of a [`FallbackLayer`](super::FallbackLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct FallbackConfig {
    pub(super) enabled: bool,
    pub(super) shared_keys: bool,
}

impl Default for FallbackConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            shared_keys: false,
        }
    }
}

impl FallbackConfig {
    crate::settings::setters! {
        /// Turns the layer on or off. While it is off, callers get the failures. It still
        /// rejects a call whose inner service is not ready by the deadline. Default: `true`.
        pub const fn enabled(enabled: bool);

        /// Declares that a [second service](super#a-second-service) shares the idempotency keys of
        /// the first. It then gets a keyed write that this call has not run. Default: `false`.
        ///
        /// **With two providers, this lets a payment run at both.**
        pub const fn shared_keys(shared_keys: bool);
    }
}
