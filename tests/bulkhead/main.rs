//! Tests the bulkhead through its public API.

mod adaptive;
mod costs;
mod fixtures;
mod inner;
mod permits;
mod queue;
mod schedules;
mod settings;
mod shedding;
mod telemetry;
