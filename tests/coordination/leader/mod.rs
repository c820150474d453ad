//! The leader layer.

mod admission;
#[path = "../../support/connection.rs"]
mod connection;
mod elected;
mod kit;
mod loss;
mod metrics;
mod off;
mod page;
mod readiness;
mod rpc;
mod stacks;
#[expect(dead_code, reason = "a server alone needs no more")]
#[path = "../../tonic_kit/mod.rs"]
mod tonic_kit;
mod web;
