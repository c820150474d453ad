//! Tests of acceptors, and of leases from a majority of them.

mod acceptor;
#[cfg(unix)]
mod among;
mod cancel;
mod contention;
mod failures;
mod fixtures;
mod handover;
mod hourly;
mod lease;
mod once;
mod outages;
mod stack;
mod telemetry;
mod waits;
mod wire;
