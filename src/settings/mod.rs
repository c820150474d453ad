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

#[cfg(all(test, feature = "serde"))]
mod serde_tests;
