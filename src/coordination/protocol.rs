//! The messages of the lease protocol, and the contract of a [`LeaseStore`](super::LeaseStore).
//!
//! Use this module to carry the messages over your own transport, or to write a store. For a lease
//! in a service, use [`QuorumLease`](super::QuorumLease) or
//! [`LeaderElection`](super::LeaderElection) instead.
//!
//! Two incarnations never hold the lease at the same time, as long as the rates of all clocks stay
//! within the [drift](super::TimingConfig::drift). The gate rejects messages that are still on
//! their way when a lease ends.

pub use super::message::{
    Accept, Accepted, Ballot, Live, Message, Nack, Prepare, Promise, Release, Reply,
};
pub use super::proposer::Grant;
pub use super::quorum::Ask;

// The state machines are public only for the simulations in `tests/coordination`.
#[doc(hidden)]
pub use super::{
    acceptor::{Acceptor, Answer, Write},
    proposer::{Event, Proposer, Step},
    tenure::{Due, Tenure},
};
