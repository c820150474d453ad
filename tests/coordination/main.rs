//! Tests of coordination through its public API: acceptors, leases, elections, and the layers for
//! the leader and for the resource.

mod conformance;
mod election;
mod fencing;
mod fixtures;
#[cfg(unix)]
mod folder;
mod forms;
mod leader;
mod linearizable;
mod local_node;
mod named_elections;
mod next_try;
mod quorum;
mod slew;
