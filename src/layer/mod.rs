//! Code that all layers are built from.

mod ready;

pub(crate) use ready::{CallIfReady, call_if_ready};
