//! Converts errors to responses, for servers that require infallible services.

#[cfg(feature = "axum")]
mod axum;
mod layer;
mod notice;
mod problem;
mod service;
mod settings;

pub use layer::{RespondLayer, route};
pub(crate) use notice::Registries;
#[cfg(feature = "shutdown")]
pub(crate) use notice::ShutdownNotice;
pub use service::{Respond, ResponseFuture};
#[cfg(feature = "idempotency")]
pub(crate) use settings::NotRun;
use settings::{ContentRule, RequestView, write_limits};
pub(crate) use settings::{ErrorStatus, RespondSettings, coordination_header};
