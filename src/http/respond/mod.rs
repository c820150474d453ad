//! Converts errors to responses, for servers that require infallible services.

mod answers;
mod layer;
mod problem;
mod service;

pub(crate) use answers::{Answer, Answers, hint};
use answers::{ContentRule, write_limits};
pub use layer::RespondLayer;
pub use service::{Respond, ResponseFuture};
