//! The store of quorum registers, on a real server and in real processes.

#[path = "../../../../tests/coordination/linearizable/checker.rs"]
mod checker;
#[path = "../../../../crates/replication/tests/replication/history.rs"]
mod history;
mod kills;
mod read_only;
mod store;
#[path = "../support/mod.rs"]
mod support;
#[path = "../../../../crates/replication/examples/three_processes/transport.rs"]
mod transport;
