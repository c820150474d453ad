//! Settings that can be off: `"off"`, since TOML has no null.

use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroU32;
use std::time::Duration;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, IntoDeserializer as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::duration;

const OFF: &str = "off";

/// A value that a settings file can replace by `"off"`, with its human-readable form.
pub(crate) trait Value: Serialize + for<'de> Deserialize<'de> {
    const EXPECTED: &'static str;

    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from)
    }
}

impl Value for NonZeroU32 {
    const EXPECTED: &'static str = "a whole number of at least 1";
}

impl Value for u32 {
    const EXPECTED: &'static str = "a whole number";
}

impl Value for Duration {
    const EXPECTED: &'static str = "a duration such as \"250ms\"";

    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        duration::serialize(self, to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        duration::deserialize(from)
    }
}

#[expect(clippy::ref_option, reason = "the signature that serde calls")]
pub(crate) fn serialize<T: Value, S: Serializer>(
    value: &Option<T>,
    to: S,
) -> Result<S::Ok, S::Error> {
    match value {
        value if !to.is_human_readable() => value.serialize(to),
        Some(value) => value.write(to),
        None => to.serialize_str(OFF),
    }
}

pub(crate) fn deserialize<'de, T: Value, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    if from.is_human_readable() {
        from.deserialize_any(ValueOrOff(PhantomData))
    } else {
        Option::deserialize(from)
    }
}

struct ValueOrOff<T>(PhantomData<T>);

impl<'de, T: Value> Visitor<'de> for ValueOrOff<T> {
    type Value = Option<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} or \"off\"", T::EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Option<T>, E> {
        if text.trim().eq_ignore_ascii_case(OFF) {
            return Ok(None);
        }
        match text.trim().parse() {
            Ok(number) => self.visit_u64(number),
            Err(_) => T::read(text.into_deserializer()).map(Some),
        }
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Option<T>, E> {
        T::read(number.into_deserializer()).map(Some)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Option<T>, E> {
        T::read(number.into_deserializer()).map(Some)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Option<T>, E> {
        T::read(number.into_deserializer()).map(Some)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Option<T>, A::Error> {
        T::read(MapAccessDeserializer::new(map)).map(Some)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Option<T>, A::Error> {
        T::read(SeqAccessDeserializer::new(list)).map(Some)
    }

    fn visit_unit<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_none<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Option<T>, D::Error> {
        from.deserialize_any(self)
    }
}
