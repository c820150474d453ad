//! Small values that all layers use.

mod config_error;
#[cfg(any(feature = "balance", feature = "switch"))]
pub(crate) mod hash;
mod into_ratio;
mod name;
mod quantile;
mod rate;
#[cfg(feature = "serde")]
mod rate_serde;
mod ratio;
#[cfg(feature = "serde")]
mod ratio_serde;
mod rng;

pub use config_error::ConfigError;
#[cfg(feature = "stack-file")]
pub(crate) use config_error::readable_value;
pub(crate) use into_ratio::Unchecked;
pub use into_ratio::{IntoOptionalRatio, IntoRatio};
pub use name::Name;
#[cfg(any(feature = "balance", feature = "stack-file"))]
pub(crate) use name::normalize_name;
pub(crate) use quantile::Quantiles;
pub use rate::Rate;
pub use ratio::Ratio;
pub use rng::Rng;
