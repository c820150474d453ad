//! The builder's methods that add an optional layer to a client.

mod balance;
#[cfg(feature = "cache")]
mod cache;
#[cfg(feature = "chaos")]
mod chaos;
mod fallback;
mod hedge;
mod quota;
mod switch;
mod throttle;
