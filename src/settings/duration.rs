//! Durations: `"250ms"`, `"1m 30s"`, `"never"`.

use std::borrow::Borrow;
use std::fmt;
use std::time::Duration;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

const NEVER: &str = "never";

pub(crate) fn serialize<S: Serializer>(
    duration: &impl Borrow<Duration>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let duration: &Duration = duration.borrow();
    if !to.is_human_readable() {
        duration.serialize(to)
    } else if *duration == Duration::MAX {
        to.serialize_str(NEVER)
    } else {
        to.collect_str(&humantime::format_duration(*duration))
    }
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: From<Duration>>(
    from: D,
) -> Result<T, D::Error> {
    if from.is_human_readable() {
        from.deserialize_any(Text).map(T::from)
    } else {
        Duration::deserialize(from).map(T::from)
    }
}

struct Text;

impl<'de> Visitor<'de> for Text {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"250ms\", \"1m 30s\" or \"never\"")
    }

    /// Units may have any case, except for `M`: the parser reads it as months, and people often
    /// mean minutes.
    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        let mut units = text.split(|letter: char| !letter.is_alphabetic());
        if units.any(|unit| unit == "M") {
            let expected = "a duration with `min` or `months`, because `M` can mean both";
            return Err(E::invalid_value(Unexpected::Str(text), &expected));
        }
        let normal = text.trim().to_lowercase();
        if normal == NEVER {
            return Ok(Duration::MAX);
        }
        parse(&normal).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }

    /// `{ secs = 1, nanos = 0 }`, serde's form of a `Duration`.
    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Duration, A::Error> {
        Duration::deserialize(MapAccessDeserializer::new(map))
    }

    /// `[1, 0]`, which serde reads as well.
    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Duration, A::Error> {
        Duration::deserialize(SeqAccessDeserializer::new(list))
    }
}

/// Parses a duration. It checks the sum of the terms first, because humantime can panic if the sum
/// overflows.
fn parse(text: &str) -> Option<Duration> {
    let (mut rest, mut sum) = (text, Duration::ZERO);
    while !rest.is_empty() {
        let unit = rest.trim_start_matches(|letter: char| !letter.is_alphabetic());
        let next = unit.trim_start_matches(char::is_alphabetic);
        let term = rest.get(..rest.len().checked_sub(next.len())?)?;
        let term = humantime::parse_duration(term).ok()?;
        (rest, sum) = (next, sum.checked_add(term)?);
    }
    humantime::parse_duration(text).ok()
}

/// A duration without a fixed default. It is absent from the file unless it is set.
pub(crate) mod optional {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Text(#[serde(with = "crate::settings::duration")] Duration);

    #[expect(clippy::ref_option, reason = "the signature that serde calls")]
    pub(crate) fn serialize<S: Serializer>(
        duration: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        duration.map(Text).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        let duration = Option::<Text>::deserialize(from)?;
        Ok(duration.map(|text| text.0))
    }
}
