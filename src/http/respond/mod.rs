//! Converts errors to responses, for servers that require infallible services.

mod answers;
#[cfg(feature = "axum")]
mod axum;
mod layer;
mod problem;
mod service;

pub(crate) use answers::{Answer, Answers, hint};
use answers::{ContentRule, write_limits};
pub use layer::{RespondLayer, route};
pub use service::{Respond, ResponseFuture};
