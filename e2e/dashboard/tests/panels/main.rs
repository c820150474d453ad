//! Each panel of `docs/dashboard.json` shows what happened to the calls of real layers.
//!
//! A test runs one minute of virtual time, in which the callers and the services keep their own
//! counts. `promtool` then evaluates the panels' queries on the scrapes of that minute.

mod caches;
mod calls;
mod degradation;
mod endpoints;
mod idempotency;
mod job_alerts;
mod limits;
mod locks;
mod monitor;
mod promtool;
mod settings;
mod traffic;

type TestResult = Result<(), tower::BoxError>;
