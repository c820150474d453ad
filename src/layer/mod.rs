//! Code that all layers are built from.

mod accessors;
mod ready;

pub(crate) use accessors::accessors;
pub(crate) use ready::{CallIfReady, call_if_ready};
