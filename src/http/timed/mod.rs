//! Limits the time that a body may take.

mod body;
mod body_metrics;
mod config;
#[cfg(feature = "deadline")]
mod cover;
mod layer;
mod limited_body;
mod policy;
mod service;

pub use body::TimedBody;
pub use config::{BodyLimits, BodyTimeoutConfig};
#[cfg(feature = "deadline")]
pub use cover::{CoverBody, CoverSameBody};
pub use layer::{BodyTimeoutHandle, BodyTimeoutLayer};
pub use service::{BodyTimeout, BodyTimeoutFuture};

pub(crate) use body_metrics::BodyMetrics;
pub(crate) use limited_body::{BodyError, LimitedBody};
