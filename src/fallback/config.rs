//! Settings of a fallback.

/// Settings of a [`FallbackLayer`](super::FallbackLayer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct FallbackConfig {
    pub(super) enabled: bool,
    /// `None` until the user has decided.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub(super) shared_keys: Option<bool>,
}

impl Default for FallbackConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            shared_keys: None,
        }
    }
}

impl FallbackConfig {
    crate::settings::setters! {
        /// Turns the layer on or off. While it is off, callers get the failures. It still
        /// rejects a call whose inner service is not ready by the deadline. Default: `true`.
        pub const fn enabled(enabled: bool);

        /// Declares whether a [second service](super#a-second-service) shares the idempotency keys
        /// of the first. With `true`, it gets a keyed write that this call has not run.
        /// Default: `false`, with a warning at the first such write.
        ///
        /// **With two providers, `true` lets a payment run at both.**
        pub const fn shared_keys(shared_keys: bool) = Some;
    }
}
