//! Rates as people write them: `"100/min"`, `"100 per second"`, or a table.

use std::fmt;
use std::time::Duration;

use serde::de::value::{self, MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use crate::settings::duration;

use super::Rate;

#[derive(Deserialize)]
#[serde(rename = "Rate", deny_unknown_fields)]
struct Table {
    count: u32,
    #[serde(with = "duration")]
    period: Duration,
    #[serde(default)]
    burst: Option<u32>,
}

fn deserialize_table<'de, D: Deserializer<'de>>(from: D) -> Result<Rate, D::Error> {
    let table = Table::deserialize(from)?;
    let rate = Rate::new(table.count, table.period);
    Ok(table.burst.map_or(rate, |burst| rate.burst(burst)))
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            from.deserialize_any(RateVisitor)
        } else {
            deserialize_table(from)
        }
    }
}

impl Rate {
    /// Reads a list of rates, or a single one.
    pub(crate) fn list<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Self>, D::Error> {
        if from.is_human_readable() {
            from.deserialize_any(RateListVisitor)
        } else {
            Vec::deserialize(from)
        }
    }
}

struct RateVisitor;

impl<'de> Visitor<'de> for RateVisitor {
    type Value = Rate;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a rate such as "100/min" or { count = 100, period = "1m", burst = 20 }"#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Rate, E> {
        let unexpected = Unexpected::Str(text);
        let rate = parse(text).ok_or_else(|| E::invalid_value(unexpected, &self))?;
        // A later check would name a field that the text does not have.
        rate.validate().map(|()| rate).map_err(|error| {
            let (field, allowed) = (error.field(), error.allowed());
            let expected = format!(r#"a rate such as "100/min", whose {field} is {allowed}"#);
            E::invalid_value(unexpected, &expected.as_str())
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Rate, A::Error> {
        deserialize_table(MapAccessDeserializer::new(map))
    }

    /// `[100, "1m"]`, which serde reads as well.
    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Rate, A::Error> {
        deserialize_table(SeqAccessDeserializer::new(list))
    }
}

struct RateListVisitor;

impl<'de> Visitor<'de> for RateListVisitor {
    type Value = Vec<Rate>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        RateVisitor.expecting(f)?;
        f.write_str(", or a list of them")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<Rate>, E> {
        Ok(vec![RateVisitor.visit_str(text)?])
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<Rate>, A::Error> {
        Ok(vec![RateVisitor.visit_map(map)?])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<Rate>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list))
    }
}

/// Reads a count, then `/` or `per`, and then a duration or its unit alone.
fn parse(text: &str) -> Option<Rate> {
    let per = || {
        let at = text.to_ascii_lowercase().find(" per ")?;
        Some((text.get(..at)?, text.get(at..)?.get(" per ".len()..)?))
    };
    let (count, period) = text.split_once('/').or_else(per)?;
    let count = count.trim().replace('_', "").parse().ok()?;
    let period = period.trim();
    let has_number = period.starts_with(|letter: char| !letter.is_alphabetic());
    let period = format!("{}{period}", if has_number { "" } else { "1" });
    let period = duration::deserialize(StrDeserializer::<value::Error>::new(&period));
    Some(Rate::new(count, period.ok()?))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(value: &Value) -> Result<Vec<Rate>, String> {
        Rate::list(value).map_err(|error| error.to_string())
    }

    #[test]
    fn rates_are_read_in_all_supported_forms() {
        let minute = Rate::per_minute(100);
        for (value, rate) in [
            (json!("100/min"), minute),
            (json!("100/m"), minute),
            (json!(" 100 / Minute "), minute),
            (json!("100 PER 60 seconds"), minute),
            (json!("100 per second"), Rate::per_second(100)),
            (json!("100/s"), Rate::per_second(100)),
            (json!("5/1h"), Rate::per_hour(5)),
            (json!("10_000 per day"), Rate::per_day(10_000)),
            (json!({ "count": 100, "period": "1m" }), minute),
            (
                json!({ "count": 100, "period": "1m", "burst": 20 }),
                minute.burst(20),
            ),
        ] {
            assert_eq!(read(&value), Ok(vec![rate]), "{value}");
            assert_eq!(read(&json!([value])), Ok(vec![rate]), "{value}");
        }
        assert_eq!(read(&json!([[100, "1m"]])), Ok(vec![minute]));
    }

    #[test]
    fn printed_rate_is_read_back() {
        for nanos in [1, 1_500, 250_000_000, 1_000_000_001, 86_400_000_000_000] {
            let rate = Rate::new(10, Duration::from_nanos(nanos));
            assert_eq!(read(&json!(rate.to_string())), Ok(vec![rate]), "{rate}");
        }
    }

    #[test]
    fn invalid_rate_error_shows_a_valid_example() {
        let texts = "|off|100|/min|100/|100 per|100/60|100/M|100/never|100/min/key|1,000/min|1.5/s|\
            -1/s|0/s|1/0s|1k/s|4294967296/s|100 rps|100r/s|1/100years|１００/s";
        let texts = texts.split('|').map(|text| json!(text));
        for value in texts.chain([json!(100), json!(1.5), json!(true)]) {
            for value in [json!([value]), value] {
                let message = read(&value).unwrap_err();
                assert!(message.contains(r#"such as "100/min""#), "{message}");
            }
        }
    }
}
