//! The factor by which the backoff grows.

use std::fmt;
use std::time::Duration;

use crate::error::ConfigError;
use crate::time::nanos;

/// A factor such as 2 or 1.5.
#[derive(Clone, Copy)]
pub(super) struct Factor(pub(super) f64);

impl Factor {
    /// Returns `base * factor^exponent`. Saturates like [`nanos`].
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "the product is positive, and the cast saturates"
    )]
    pub(super) fn grow(self, base: Duration, exponent: u32) -> Duration {
        Duration::from_nanos(match self.whole() {
            Some(whole) => nanos(base).saturating_mul(u64::from(whole).saturating_pow(exponent)),
            None => (nanos(base) as f64 * self.0.powf(exponent.into())) as u64,
        })
    }

    pub(super) fn validate(self) -> Result<(), ConfigError> {
        let allowed = match self.0 {
            factor if (1.0..=u32::MAX.into()).contains(&factor) => return Ok(()),
            factor if factor > 1.0 => "at most 4294967295",
            _ => "at least 1",
        };
        Err(ConfigError::new("factor", self.0, allowed))
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the result is compared with the factor"
    )]
    fn whole(self) -> Option<u32> {
        Some(self.0 as u32).filter(|whole| Self(f64::from(*whole)) == self)
    }
}

impl PartialEq for Factor {
    fn eq(&self, other: &Self) -> bool {
        self.0.total_cmp(&other.0).is_eq()
    }
}

impl Eq for Factor {}

impl fmt::Debug for Factor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A whole factor is serialised as a `u32`, as in the settings that earlier releases have stored.
#[cfg(feature = "serde")]
mod serde_impls {
    use std::fmt;

    use serde::de::{Error, Unexpected, Visitor};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Factor;

    impl Serialize for Factor {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            match self.whole() {
                Some(whole) => to.serialize_u32(whole),
                None if to.is_human_readable() => to.serialize_f64(self.0),
                None => Err(serde::ser::Error::custom(
                    "`factor` must be whole in a binary format",
                )),
            }
        }
    }

    impl<'de> Deserialize<'de> for Factor {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            if from.is_human_readable() {
                from.deserialize_any(NumberVisitor).map(Self)
            } else {
                u32::deserialize(from).map(|whole| Self(whole.into()))
            }
        }
    }

    struct NumberVisitor;

    impl Visitor<'_> for NumberVisitor {
        type Value = f64;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a number such as 2 or 1.5")
        }

        fn visit_f64<E: Error>(self, number: f64) -> Result<f64, E> {
            Ok(number)
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<f64, E> {
            self.visit_str(&number.to_string())
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<f64, E> {
            self.visit_str(&number.to_string())
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
            let number = text.trim().parse();
            number.map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractional_factor_grows_the_wait_and_saturates() {
        let (factor, base) = (Factor(1.5), Duration::from_millis(1600));
        let waits = [0, 1, 2, 4].map(|retry| factor.grow(base, retry).as_millis());
        assert_eq!(waits, [1600, 2400, 3600, 8100]);
        assert_eq!(factor.grow(base, u32::MAX), Duration::from_nanos(u64::MAX));
        assert_eq!(factor.grow(Duration::ZERO, u32::MAX), Duration::ZERO);
    }

    #[test]
    fn factor_out_of_range_or_nan_is_rejected() {
        for invalid in [0.999, -2.0, f64::NAN, f64::INFINITY, 5e9] {
            assert_eq!(Factor(invalid).validate().unwrap_err().field(), "factor");
        }
    }
}
