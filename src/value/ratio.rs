//! A share between 0 and 1.

use std::fmt;

use super::ConfigError;

/// A share between 0 and 1, exact to a millionth.
///
/// The setters of a layer's config also take [a plain number](crate::IntoRatio), such as `0.5`.
///
/// ```
/// use mainstay::Ratio;
///
/// let half = Ratio::percent(50)?;
/// assert!(half.is_reached(10, 20));
/// assert!(!half.is_reached(9, 20));
/// assert_eq!(half.of(7), 3);
/// # Ok::<(), mainstay::ConfigError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ratio {
    /// Above [`MILLION`] only in a config that is not validated yet: see [`Self::out_of_range`].
    millionths: u32,
}

const MILLION: u32 = 1_000_000;

impl Ratio {
    /// 0 %.
    pub const ZERO: Self = Self { millionths: 0 };
    /// 100 %.
    pub const ONE: Self = Self {
        millionths: MILLION,
    };

    /// Converts a fraction, rounded to the nearest millionth.
    ///
    /// # Errors
    /// If `share` is not between 0 and 1.
    pub fn new(share: f64) -> Result<Self, ConfigError> {
        if !(0.0..=1.0).contains(&share) {
            return Err(ConfigError::new("ratio", share, "0 ..= 1"));
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the product lies in 0 ..= 1_000_000"
        )]
        let millionths = (share * f64::from(MILLION)).round() as u32;
        Ok(Self { millionths })
    }

    /// Converts whole percent.
    ///
    /// # Errors
    /// If `percent` is above 100.
    pub fn percent(percent: u8) -> Result<Self, ConfigError> {
        if percent > 100 {
            return Err(ConfigError::new("percent", percent, "0 ..= 100"));
        }
        Ok(Self::hundredths(percent))
    }

    /// For constants of this crate. `percent` must be at most 100.
    pub(crate) const fn hundredths(percent: u8) -> Self {
        Self {
            millionths: (percent as u32).saturating_mul(MILLION / 100),
        }
    }

    /// Stores a setter's number that is not between 0 and 1, so that [`check`](Self::check) can
    /// name it.
    ///
    /// The field holds the bits of the number as an `f32`, which are above [`MILLION`] for each
    /// such number. An enum would make every reader of a validated config handle this case.
    pub(super) fn out_of_range(number: f64) -> Self {
        #[expect(clippy::cast_possible_truncation, reason = "it is only printed")]
        let rounded = number as f32;
        // Rounding must not make the number look valid.
        let stored = if number > 1.0 {
            rounded.max(1.0 + f32::EPSILON)
        } else if number < 0.0 {
            rounded.min(-f32::MIN_POSITIVE)
        } else {
            f32::NAN
        };
        Self {
            millionths: stored.to_bits(),
        }
    }

    /// Returns the number that [`out_of_range`](Self::out_of_range) has stored.
    pub(super) fn invalid_number(self) -> Option<f32> {
        (self.millionths > MILLION).then(|| f32::from_bits(self.millionths))
    }

    /// Returns an error if the setter of `field` got a number that is not between 0 and 1.
    pub(crate) fn check(self, field: &'static str) -> Result<(), ConfigError> {
        match self.invalid_number() {
            Some(number) => Err(ConfigError::new(field, number, "0 ..= 1")),
            None => Ok(()),
        }
    }

    /// Returns the share as a fraction.
    pub fn as_f64(self) -> f64 {
        f64::from(self.millionths) / f64::from(MILLION)
    }

    /// Returns this share of `whole`, rounded down.
    pub fn of(self, whole: u64) -> u64 {
        let scaled = u128::from(whole).saturating_mul(u128::from(self.millionths));
        let share = scaled.checked_div(u128::from(MILLION)).unwrap_or(0);
        u64::try_from(share).unwrap_or(u64::MAX)
    }

    /// Returns true if `part` is at least this share of `whole`, and `whole` is above 0.
    pub fn is_reached(self, part: u64, whole: u64) -> bool {
        let part = u128::from(part).saturating_mul(u128::from(MILLION));
        whole > 0 && part >= u128::from(whole).saturating_mul(u128::from(self.millionths))
    }

    /// Returns the share in millionths, for exact sums.
    pub(crate) const fn millionths(self) -> u32 {
        self.millionths
    }
}

impl fmt::Debug for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.invalid_number() {
            Some(number) => write!(f, "{number}"),
            None => write!(f, "{}", self.as_f64()),
        }
    }
}

impl TryFrom<f64> for Ratio {
    type Error = ConfigError;

    fn try_from(share: f64) -> Result<Self, ConfigError> {
        Self::new(share)
    }
}

impl From<Ratio> for f64 {
    fn from(ratio: Ratio) -> Self {
        ratio.as_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_from_0_to_1_are_accepted() {
        assert_eq!(Ratio::new(0.0).unwrap(), Ratio::ZERO);
        assert_eq!(Ratio::new(1.0).unwrap(), Ratio::ONE);
        for invalid in [-0.000_001, 1.000_001, f64::NAN, f64::INFINITY] {
            let error = Ratio::new(invalid).unwrap_err().to_string();
            assert!(
                error.contains("ratio") && error.contains("0 ..= 1"),
                "{error}"
            );
        }
        assert!(Ratio::percent(101).is_err());
    }

    #[test]
    fn number_near_the_range_is_not_rounded_into_it() {
        for number in [1.0 + f64::EPSILON, -f64::MIN_POSITIVE, f64::MAX, f64::MIN] {
            let error = Ratio::out_of_range(number).check("share").unwrap_err();
            let printed: f64 = error.value().parse().unwrap();
            assert!(!(0.0..=1.0).contains(&printed), "{error}");
        }
    }

    #[test]
    fn the_largest_counts_do_not_overflow() {
        assert_eq!(Ratio::ONE.of(u64::MAX), u64::MAX);
        assert!(Ratio::ONE.is_reached(u64::MAX, u64::MAX));
        assert!(!Ratio::ZERO.is_reached(0, 0));
        assert!(Ratio::ZERO.is_reached(0, 1));
    }
}
