//! The form of a breaker's settings in files.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::settings::{Defaulted, off};
use crate::value::Ratio;

use super::{BreakerConfig, Cancelled, OnPushback, Rule, Window};

/// A copy of the config's fields for serde. A derive on the config itself could not compute the
/// defaults that depend on other settings.
#[derive(Serialize, Deserialize)]
#[serde(remote = "BreakerConfig", rename = "BreakerConfig")]
#[serde(default = "BreakerConfig::default", deny_unknown_fields)]
struct Fields {
    window: Window,
    #[serde(alias = "volume_min")]
    min_calls: Defaulted<u32>,
    #[serde(serialize_with = "off::serialize", deserialize_with = "set_ratio")]
    failure_ratio: Defaulted<Option<Ratio>>,
    #[serde(with = "off")]
    slow_ratio: Option<Ratio>,
    #[serde(with = "crate::settings::duration")]
    slow_duration: Duration,
    #[serde(serialize_with = "off::serialize", deserialize_with = "above_zero")]
    consecutive_failures: Option<u32>,
    #[serde(with = "crate::settings::duration")]
    open_base: Defaulted<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::settings::duration::optional")]
    open_max: Option<Duration>,
    jitter: Defaulted<Ratio>,
    pushback: Defaulted<OnPushback>,
    probes: Defaulted<u8>,
    probe_successes: Defaulted<u8>,
    #[serde(with = "crate::settings::duration")]
    probe_lease: Defaulted<Duration>,
    #[serde(with = "off")]
    ramp: Option<Duration>,
    ramp_floor: Ratio,
    cancelled: Cancelled,
    overdue_factor: Defaulted<u32>,
    enabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<Rule>,
    trial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    forget_failures: Option<bool>,
}

impl Serialize for BreakerConfig {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Fields::serialize(self, to)
    }
}

impl<'de> Deserialize<'de> for BreakerConfig {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut config = Fields::deserialize(from)?;
        config.derive_rule_defaults();
        Ok(config)
    }
}

fn set_ratio<'de, D: Deserializer<'de>>(from: D) -> Result<Defaulted<Option<Ratio>>, D::Error> {
    off::deserialize(from).map(Defaulted::set)
}

fn above_zero<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    let count: Option<NonZeroU32> = off::deserialize(from)?;
    Ok(count.map(NonZeroU32::get))
}
