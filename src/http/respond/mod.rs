//! Converts errors to responses, for servers that require infallible services.

mod answers;
#[cfg(feature = "axum")]
mod axum;
mod layer;
mod notice;
mod problem;
mod service;

#[cfg(feature = "idempotency")]
pub(crate) use answers::NotRun;
pub(crate) use answers::{Answer, Answers, hint};
use answers::{ContentRule, RequestView, write_limits};
pub use layer::{RespondLayer, route};
#[cfg(feature = "shutdown")]
pub(crate) use notice::Notice;
pub(crate) use notice::Registries;
pub use service::{Respond, ResponseFuture};
