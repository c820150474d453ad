//! Settings of a switch.

use crate::value::Ratio;

/// Settings of a [`Switch`](super::Switch).
///
/// It has no `enabled`: for every other layer, `enabled = false` means that all calls pass.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct SwitchConfig {
    pub(super) on: bool,
    pub(super) share: Ratio,
}

impl Default for SwitchConfig {
    fn default() -> Self {
        Self {
            on: true,
            share: Ratio::ONE,
        }
    }
}

impl SwitchConfig {
    crate::settings::setters! {
        /// Turns the feature on or off. Off applies to all users. Default: `true`.
        pub const fn on(on: bool);

        /// The share of the users who get the feature while it is on. Default: 100 %.
        pub const fn share(share: Ratio);
    }

    /// Returns the share of users who get the feature now.
    pub(super) const fn effective_share(&self) -> Ratio {
        if self.on { self.share } else { Ratio::ZERO }
    }
}

/// Turns the feature on for this share of the users.
impl From<Ratio> for SwitchConfig {
    fn from(share: Ratio) -> Self {
        Self::default().share(share)
    }
}

/// Turns the feature on or off for all users.
impl From<bool> for SwitchConfig {
    fn from(on: bool) -> Self {
        Self::default().on(on)
    }
}
