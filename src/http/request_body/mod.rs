//! Ends request bodies that stall or trickle.

mod body;
mod config;
mod layer;
mod policy;
mod service;

pub use body::RequestBody;
pub use config::RequestBodyConfig;
pub use layer::{RequestBodyHandle, RequestBodyLayer};
pub use service::{RequestBodyFuture, RequestBodyLimit};
