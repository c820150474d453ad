//! The lease of one resource, granted by a majority of acceptors that are tower services.

mod acceptor;
mod attempt;
mod clients;
mod config;
mod lease;
mod metrics;
mod peer;
mod release_hints;
mod request;
mod responses;
mod shared;

pub use acceptor::{AcceptorFuture, AcceptorService};
pub use config::QuorumConfig;
pub use lease::QuorumLease;
pub(super) use peer::Nodes;
pub use request::{AcceptorError, Ask, LeaseRequest, LeaseResponse};
