//! Tests of the client stack and the server stack together. Whatever handlers, networks and callers
//! do:
//!
//! - No payment is charged twice.
//! - No caller gets a response that denies a charge that happened.

mod caller;
mod handler;
mod histories;
mod network;
mod outages;
mod results;
mod server;
