//! Tests retries through the public API, with a paused clock.

mod budget;
mod cancel;
mod files;
mod histories;
mod kit;
mod nested;
mod readiness;
mod schedules;
mod stops;
#[path = "../support/mod.rs"]
pub mod support;
mod telemetry;
mod waits;
