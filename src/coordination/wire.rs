//! The serde format of leases.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, Visitor};
use serde::ser::{Serialize, Serializer};

use super::Incarnation;

/// The length of a 128-bit number in hexadecimal digits, with leading zeros.
const DIGITS: usize = 32;

/// Written as 32 lowercase hexadecimal digits, because few formats support 128-bit numbers.
impl Serialize for Incarnation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:032x}", self.0))
    }
}

impl<'de> Deserialize<'de> for Incarnation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(IncarnationVisitor)
    }
}

struct IncarnationVisitor;

impl Visitor<'_> for IncarnationVisitor {
    type Value = Incarnation;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{DIGITS} lowercase hexadecimal digits")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Incarnation, E> {
        let is_plain = text.len() == DIGITS
            && text
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let number = is_plain.then(|| u128::from_str_radix(text, 16).ok());
        match number.flatten() {
            Some(number) => Ok(Incarnation(number)),
            // Leaves out the value, because a peer may have sent a very long one.
            None => Err(E::invalid_value(
                de::Unexpected::Other("a string in another format"),
                &self,
            )),
        }
    }
}

/// Reads a field that may be `null` but must be present. A missing field is an error.
pub(super) fn required_option<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    Option::deserialize(deserializer)
}

#[cfg(test)]
mod tests;
