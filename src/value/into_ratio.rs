//! The arguments of the setters of shares.

use super::Ratio;

/// A share for a setter: a number from 0 to 1, such as `0.5`, or a [`Ratio`].
///
/// A number is rounded to the nearest millionth. If it is out of range, the config's `validate`
/// returns a [`ConfigError`](crate::ConfigError), and so does the layer or the stack that gets the
/// config.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a share",
    note = "write a number from 0.0 to 1.0, such as `0.5` for 50 %"
)]
#[expect(private_bounds, reason = "an unchecked ratio must stay in its config")]
pub trait IntoRatio: Unchecked<Ratio> {}

impl IntoRatio for f64 {}
impl IntoRatio for Ratio {}

/// A share that can be off: an [`IntoRatio`], or an `Option<Ratio>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a share",
    note = "write a number from 0.0 to 1.0, such as `0.5` for 50 %, or `None` to turn the setting off"
)]
#[expect(private_bounds, reason = "an unchecked ratio must stay in its config")]
pub trait IntoOptionalRatio: Unchecked<Option<Ratio>> {}

impl IntoOptionalRatio for f64 {}
impl IntoOptionalRatio for Ratio {}
impl IntoOptionalRatio for Option<Ratio> {}

/// Converts the argument of a setter to the value that the config stores. The config's `validate`
/// must check that value.
pub(crate) trait Unchecked<T> {
    fn unchecked(self) -> T;
}

impl Unchecked<Ratio> for f64 {
    fn unchecked(self) -> Ratio {
        Ratio::new(self).unwrap_or_else(|_| Ratio::out_of_range(self))
    }
}

impl Unchecked<Self> for Ratio {
    fn unchecked(self) -> Self {
        self
    }
}

impl<T: IntoRatio> Unchecked<Option<Ratio>> for T {
    fn unchecked(self) -> Option<Ratio> {
        Some(Unchecked::<Ratio>::unchecked(self))
    }
}

impl Unchecked<Self> for Option<Ratio> {
    fn unchecked(self) -> Self {
        self
    }
}
