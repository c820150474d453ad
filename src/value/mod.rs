//! Small values that all layers use.

mod name;
mod quantile;
mod rate;
mod ratio;
mod rng;

pub use name::Name;
pub(crate) use quantile::Quantiles;
pub use rate::Rate;
pub use ratio::Ratio;
pub use rng::Rng;
