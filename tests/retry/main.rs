//! Tests retries through the public API, with a paused clock.

mod budget;
mod cancel;
mod files;
mod fixtures;
mod histories;
mod ignored_keys;
mod nested;
mod predicates;
mod readiness;
mod refunds;
mod schedules;
mod stops;
mod telemetry;
mod waits;
