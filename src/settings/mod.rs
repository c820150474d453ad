//! Settings as people write them in files: `"250ms"`, `"20%"`, `"off"`.
//!
//! Formats that are not human-readable keep serde's own forms, which are shorter.

mod defaulted;
#[cfg(feature = "serde")]
pub(crate) mod duration;
#[cfg(feature = "serde")]
pub(crate) mod off;
mod setters;

pub(crate) use defaulted::Defaulted;
pub(crate) use setters::setters;

/// For `skip_serializing_if`: omits a flag that is true, so that earlier releases can read the
/// file.
#[cfg(feature = "serde")]
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(crate) const fn is_true(switch: &bool) -> bool {
    *switch
}

/// For `skip_serializing_if`: omits a flag that is false, so that earlier releases can read the
/// file.
#[cfg(feature = "serde")]
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
pub(crate) const fn is_false(switch: &bool) -> bool {
    !*switch
}

#[cfg(all(test, feature = "serde"))]
mod serde_tests;
