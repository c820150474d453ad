//! Converts errors to responses, for servers that require infallible services.

mod answers;
#[cfg(feature = "axum")]
mod axum;
mod layer;
mod notice;
mod problem;
mod service;

pub(crate) use answers::{Answer, Answers, RequestView, hint};
use answers::{ContentRule, write_limits};
pub use layer::{RespondLayer, route};
#[cfg(feature = "shutdown")]
pub(crate) use notice::Notice;
pub(crate) use notice::Registries;
pub use service::{Respond, ResponseFuture};
