//! The deadline layers, tested through the public API.

mod chain;
mod client;
mod covers;
mod endings;
mod files;
mod kit;
mod metrics;
mod priority;
mod rpc;
mod server;
mod shares;
mod stacks;
#[path = "../support/mod.rs"]
pub mod support;
mod timers;
mod trust;
mod web;
