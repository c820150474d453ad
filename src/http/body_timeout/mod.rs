//! Limits the time that a body may take.

mod body;
#[cfg(feature = "deadline")]
mod body_deadline;
mod config;
mod layer;
mod layer_state;
mod limited_body;
mod policy;
mod service;

pub use body::TimedBody;
#[cfg(feature = "deadline")]
pub use body_deadline::{CoverBody, CoverSameBody};
pub use config::{BodyLimits, BodyTimeoutConfig};
pub use layer::{BodyTimeoutHandle, BodyTimeoutLayer};
pub use service::{BodyTimeout, BodyTimeoutFuture};

pub(crate) use layer_state::BodyLayerState;
pub(crate) use limited_body::{BodyError, LimitedBody};
