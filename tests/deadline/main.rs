//! The deadline layers, tested through the public API.

mod body_deadline;
mod chain;
mod client;
mod files;
mod fixtures;
mod metrics;
mod outcomes;
mod priority;
mod rpc;
mod server;
mod shares;
mod stacks;
mod timers;
mod trust;
mod web;
