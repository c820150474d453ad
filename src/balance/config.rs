//! Settings of a balancer.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use crate::error::ConfigError;
use crate::value::normalize_name;

use super::member::Listing;

const MAX_WEIGHT: u32 = 1_000_000;
const HOUR: Duration = Duration::from_hours(1);

/// Settings of a [`Balance`](super::Balance), or of its form as a layer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(default, deny_unknown_fields))]
pub struct BalanceConfig {
    pub(super) eject_after: u32,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) max_ejection: Duration,
    #[cfg_attr(feature = "serde", serde(with = "crate::settings::duration"))]
    pub(super) slow_start: Duration,
    #[cfg_attr(feature = "serde", serde(deserialize_with = "read_weights"))]
    pub(super) weights: BTreeMap<String, u32>,
    pub(super) failover_on: Vec<u16>,
    /// `None` until the user has decided.
    #[cfg_attr(feature = "serde", serde(skip_serializing_if = "Option::is_none"))]
    pub(super) shared_keys: Option<bool>,
}

impl Default for BalanceConfig {
    fn default() -> Self {
        Self {
            eject_after: 5,
            max_ejection: Duration::from_secs(30),
            slow_start: Duration::from_secs(10),
            weights: BTreeMap::new(),
            failover_on: Vec::new(),
            shared_keys: None,
        }
    }
}

impl BalanceConfig {
    crate::settings::setters! {
        /// The minimum number of consecutive failures that [eject](super#ejection) an endpoint.
        /// Default: 5. Range: at least 1.
        pub const fn eject_after(failures: u32);

        /// The longest time between two probes of an ejected endpoint. The time starts at 1 s and
        /// doubles. Default: 30 s. Range: 1 s to 1 h.
        pub const fn max_ejection(max_ejection: Duration);

        /// The time in which a new or recovered endpoint ramps up from a tenth of its share of the
        /// calls to its full share. Default: 10 s. Range: up to 1 h.
        pub const fn slow_start(slow_start: Duration);

        /// Declares whether all tiers share their idempotency keys, as regions with one database
        /// do. With `true`, a [keyed write](super#keyed-writes) fails over as a read does.
        /// Default: `false`, with a warning at the first such write.
        ///
        /// **With two providers, `true` lets a payment run at both.**
        pub const fn shared_keys(shared_keys: bool) = Some;
    }

    /// Overrides the [weight](super::Endpoint::weight) of the endpoint with this name. Range: up to
    /// 1,000,000.
    ///
    /// An unknown name is an error, unless the list comes from DNS or has been replaced. The weight
    /// then applies when the endpoint appears. The name may also be in lower case, with `_` for
    /// each separator, as in the name of an environment variable.
    pub fn weight(mut self, endpoint: impl Into<String>, weight: u32) -> Self {
        self.weights.insert(endpoint.into(), weight);
        self
    }

    /// Sets the statuses that make a call [fail over](super#failover) to another provider, such as
    /// 402 or
    /// 503. Default: none. Range: HTTP statuses from 400 to 599, and gRPC codes from 1 to 16.
    ///
    /// **A POST fails over too.** List only statuses that prove that the endpoint has not run the
    /// request. A write with your own idempotency key [stays](super#keyed-writes) in its tier.
    pub fn failover_on(mut self, statuses: impl IntoIterator<Item = u16>) -> Self {
        self.failover_on = statuses.into_iter().collect();
        self
    }

    /// Checks the settings, as [`Balance::new`](super::Balance::new) does.
    ///
    /// # Errors
    /// If a setting is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.eject_after == 0 {
            return Err(ConfigError::new("eject_after", 0, "at least 1"));
        }
        if !(Duration::from_secs(1)..=HOUR).contains(&self.max_ejection) {
            let allowed = "from 1s to 1h";
            return Err(ConfigError::duration(
                "max_ejection",
                self.max_ejection,
                allowed,
            ));
        }
        if self.slow_start > HOUR {
            return Err(ConfigError::duration(
                "slow_start",
                self.slow_start,
                "at most 1h",
            ));
        }
        let is_invalid = |status: &&u16| !matches!(status, 1..=16 | 400..=599);
        if let Some(status) = self.failover_on.iter().find(is_invalid) {
            let allowed = "HTTP statuses from 400 to 599, or gRPC codes from 1 to 16";
            return Err(ConfigError::new("failover_on", status, allowed));
        }
        let mut weights = self.weights.iter();
        weights.try_for_each(|(name, weight)| check_weight("weights", name, *weight))
    }

    pub(super) fn weight_of(&self, listing: &Listing) -> u32 {
        if self.weights.is_empty() {
            return listing.weight;
        }
        let spelled = || self.weights.get(&normalize_name(&listing.name));
        let weight = self.weights.get(&*listing.name).or_else(spelled);
        *weight.unwrap_or(&listing.weight)
    }

    /// Returns the weights that match none of `names`, either literally or as spelled in an
    /// environment variable.
    pub(super) fn unknown_weights<'a>(
        &'a self,
        names: impl Iterator<Item = &'a str>,
    ) -> impl Iterator<Item = (&'a String, &'a u32)> {
        let forms = |name| [Cow::Borrowed(name), Cow::Owned(normalize_name(name))];
        let names = names.filter(|_| !self.weights.is_empty());
        let known: HashSet<_> = names.flat_map(forms).collect();
        let weights = self.weights.iter();
        weights.filter(move |(name, _)| !known.contains(name.as_str()))
    }
}

/// Deserializes the weights. With a plain `u32`, the error would name the range of that type
/// instead of the allowed range.
#[cfg(feature = "serde")]
fn read_weights<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, u32>, D::Error> {
    use serde::de::{Deserialize, Deserializer, Error, Unexpected, Visitor};

    struct Weight(u32);

    impl<'de> Deserialize<'de> for Weight {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserializer.deserialize_u32(Self(0))
        }
    }

    impl Visitor<'_> for Weight {
        type Value = Self;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "a whole number from 0 to {MAX_WEIGHT}")
        }

        fn visit_i64<E: Error>(self, number: i64) -> Result<Self, E> {
            let weight = u32::try_from(number).map(Self);
            weight.map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
        }

        fn visit_u64<E: Error>(self, number: u64) -> Result<Self, E> {
            self.visit_i64(number.try_into().unwrap_or(i64::MAX))
        }
    }

    let weights = BTreeMap::<String, Weight>::deserialize(deserializer)?;
    Ok(weights.into_iter().map(|(name, it)| (name, it.0)).collect())
}

pub(super) fn check_weight(
    field: &'static str,
    name: &str,
    weight: u32,
) -> Result<(), ConfigError> {
    if weight > MAX_WEIGHT {
        let value = format!("{weight} for {name:?}");
        return Err(ConfigError::new(field, value, "at most 1000000"));
    }
    Ok(())
}
