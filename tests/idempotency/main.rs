//! Tests of the idempotency layer as a service.

mod claims;
mod client;
mod detached;
mod edges;
mod fixtures;
mod histories;
mod history_log;
mod late_claims;
mod layers;
mod leases;
mod map_store;
mod messages;
mod nested;
mod node;
mod off;
mod outages;
mod panics;
mod polls;
mod proof;
mod results;
mod settings;
mod spawned;
mod store;
mod store_failures;
#[path = "../support/mod.rs"]
pub mod support;
mod telemetry;
mod timed;
mod values;
mod waits;
