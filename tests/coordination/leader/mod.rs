//! The leader layer.

mod admission;
mod elected;
mod fixtures;
mod loss;
mod metrics;
mod off;
mod page;
mod readiness;
mod rpc;
mod stacks;
mod web;
