//! A layer that puts the fencing gate in front of a service.

mod explanation;
mod future;
mod layer;
mod service;

pub use future::ResponseFuture as FencingFuture;
pub use layer::{FencingLayer, OnMissing};
pub use service::{Bearer, Fencing, TokenField};
