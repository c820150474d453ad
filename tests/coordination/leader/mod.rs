//! The leader layer.

mod admission;
#[path = "../../support/connection.rs"]
mod connection;
mod elected;
mod fixtures;
mod loss;
mod metrics;
mod off;
mod page;
mod readiness;
mod rpc;
mod stacks;
#[expect(dead_code, reason = "a server alone needs no more")]
#[path = "../../tonic_fixtures/mod.rs"]
mod tonic_fixtures;
mod web;
