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
pub(crate) use answers::{Answer, RespondSettings, coordination_header};
use answers::{ContentRule, RequestView, write_limits};
pub use layer::{RespondLayer, route};
pub(crate) use notice::Registries;
#[cfg(feature = "shutdown")]
pub(crate) use notice::ShutdownNotice;
pub use service::{Respond, ResponseFuture};
