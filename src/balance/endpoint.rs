//! The public `Endpoint` type, and the validation of a list of endpoints.

use std::collections::HashSet;
use std::sync::Arc;

use crate::error::ConfigError;

use super::config::check_weight;
use super::member::Listing;
use super::pool::Pool;

const MAX_ENDPOINTS: usize = 10_000;
const LONGEST_NAME: usize = 300;
const LAST_TIER: u8 = 7;

/// One replica, region or provider: a name, and the service that reaches it.
///
/// The name identifies the endpoint in settings, in metrics, in a later list and in the order of
/// sticky keys. So it must be unique, and the same in all processes.
#[derive(Clone, Debug)]
#[must_use]
pub struct Endpoint<S> {
    pub(super) listing: Listing,
    pub(super) service: S,
}

impl<S> Endpoint<S> {
    /// Creates an endpoint in tier 0 with a weight of 100. Each call uses a clone of `service`.
    pub fn new(name: impl Into<Arc<str>>, service: S) -> Self {
        let listing = Listing {
            name: name.into(),
            tier: 0,
            weight: 100,
        };
        Self { listing, service }
    }

    /// Replaces the name. Range: 1 to 300 bytes.
    pub fn named(mut self, name: impl Into<Arc<str>>) -> Self {
        self.listing.name = name.into();
        self
    }

    /// Sets the [tier](super#tiers). A tier gets calls while too few endpoints of the lower tiers
    /// are available. Default: 0. Range: up to 7.
    pub const fn tier(mut self, tier: u8) -> Self {
        self.listing.tier = tier;
        self
    }

    /// Sets the endpoint's relative share of the calls to its tier. With 0 it gets no new calls,
    /// unless all endpoints have that weight. Default: 100. Range: up to 1,000,000.
    pub const fn weight(mut self, weight: u32) -> Self {
        self.listing.weight = weight;
        self
    }
}

/// The source of a balancer's endpoints: an array, a `Vec` or an iterator of [`Endpoint`]s, or
/// [`Dns`](super::Dns).
pub trait Endpoints<S> {
    #[doc(hidden)]
    fn fill(self, pool: &Arc<Pool<S>>) -> Result<(), ConfigError>;
}

impl<S, I: IntoIterator<Item = Endpoint<S>>> Endpoints<S> for I {
    fn fill(self, pool: &Arc<Pool<S>>) -> Result<(), ConfigError> {
        pool.set_list(self)
    }
}

/// Validates a list, and splits it into the listings and the services.
pub(super) fn validate_and_split<S>(
    endpoints: impl IntoIterator<Item = Endpoint<S>>,
) -> Result<(Vec<Listing>, Vec<S>), ConfigError> {
    let endpoints = endpoints.into_iter().take(MAX_ENDPOINTS + 1);
    let (listings, services): (Vec<_>, _) = endpoints.map(|it| (it.listing, it.service)).unzip();
    if !(1..=MAX_ENDPOINTS).contains(&listings.len()) {
        let value = if listings.is_empty() {
            "empty"
        } else {
            "too long"
        };
        return Err(ConfigError::new("endpoints", value, "a list of 1 to 10000"));
    }
    let mut names = HashSet::new();
    for Listing { name, tier, weight } in &listings {
        let is_line = (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(char::is_control);
        if !is_line || !names.insert(name) {
            let allowed = "unique, and one line of 1 to 300 bytes; set it with `named`";
            return Err(ConfigError::new("name", format_args!("{name:?}"), allowed));
        }
        if *tier > LAST_TIER {
            let value = format!("{tier} for {name:?}");
            return Err(ConfigError::new("tier", value, "at most 7"));
        }
        check_weight("weight", name, *weight)?;
    }
    Ok((listings, services))
}
