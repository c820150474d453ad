//! Ratios in files: `0.2` or `"20%"`.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::settings::off;

use super::Ratio;

impl Serialize for Ratio {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64(self.invalid_number().map_or(self.as_f64(), f64::from))
    }
}

impl<'de> Deserialize<'de> for Ratio {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            from.deserialize_any(Share)
        } else {
            from.deserialize_f64(Share)
        }
    }
}

impl off::Value for Ratio {
    const EXPECTED: &'static str = "a number from 0 to 1, a percentage such as \"20%\"";
}

struct Share;

impl Visitor<'_> for Share {
    type Value = Ratio;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number from 0 to 1 or a percentage such as \"20%\"")
    }

    fn visit_f64<E: Error>(self, share: f64) -> Result<Ratio, E> {
        Ratio::new(share).map_err(|_| E::invalid_value(Unexpected::Float(share), &self))
    }

    fn visit_u64<E: Error>(self, share: u64) -> Result<Ratio, E> {
        match share {
            0 => Ok(Ratio::ZERO),
            1 => Ok(Ratio::ONE),
            _ => Err(E::invalid_value(Unexpected::Unsigned(share), &self)),
        }
    }

    fn visit_i64<E: Error>(self, share: i64) -> Result<Ratio, E> {
        match u64::try_from(share) {
            Ok(share) => self.visit_u64(share),
            Err(_) => Err(E::invalid_value(Unexpected::Signed(share), &self)),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Ratio, E> {
        let percent = text.trim().strip_suffix('%');
        let (number, whole) = percent.map_or((text, 1.0), |percent| (percent, 100.0));
        let number = number.trim().parse::<f64>().ok();
        number
            .and_then(|number| Ratio::new(number / whole).ok())
            .ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}
