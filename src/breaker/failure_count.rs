//! The argument of `consecutive_failures`.

use std::num::NonZeroU32;

use crate::value::Unchecked;

/// A number for [`consecutive_failures`](super::BreakerConfig::consecutive_failures): a `u32`, a
/// `NonZeroU32`, or an `Option<NonZeroU32>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a number of failures",
    note = "write a `u32`, such as `5`, or `None` to turn the setting off"
)]
#[expect(private_bounds, reason = "the trait is sealed")]
pub trait IntoFailureCount: Unchecked<Option<u32>> {}

impl IntoFailureCount for u32 {}
impl IntoFailureCount for NonZeroU32 {}
impl IntoFailureCount for Option<NonZeroU32> {}

impl Unchecked<Option<Self>> for u32 {
    fn unchecked(self) -> Option<Self> {
        Some(self)
    }
}

impl Unchecked<Option<u32>> for NonZeroU32 {
    fn unchecked(self) -> Option<u32> {
        Some(self.get())
    }
}

impl Unchecked<Option<u32>> for Option<NonZeroU32> {
    fn unchecked(self) -> Option<u32> {
        self.map(NonZeroU32::get)
    }
}
