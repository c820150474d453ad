//! Settings as people write them in files: `"250ms"`, `"20%"`, `"off"`.
//!
//! Formats that are not for people keep serde's own forms, which are shorter.

mod defaulted;
#[cfg(feature = "serde")]
pub(crate) mod duration;
#[cfg(feature = "serde")]
pub(crate) mod off;
mod setters;

pub(crate) use defaulted::Defaulted;
pub(crate) use setters::setters;

/// Leaves a switch that is on out of files, so that earlier releases can read them.
#[cfg(feature = "serde")]
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(crate) const fn is_true(switch: &bool) -> bool {
    *switch
}

/// Leaves a switch that is off out of files, so that earlier releases can read them.
#[cfg(feature = "serde")]
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(crate) const fn is_false(switch: &bool) -> bool {
    !*switch
}

#[cfg(all(test, feature = "serde"))]
mod forms_tests;
