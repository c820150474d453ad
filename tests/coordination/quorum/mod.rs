//! Tests of acceptors, and of leases from a majority of them.

mod acceptor;
#[cfg(unix)]
mod among;
mod cancel;
mod contention;
mod failures;
mod handover;
mod hourly;
mod kit;
mod lease;
mod once;
mod stack;
mod telemetry;
mod waits;
mod wire;
