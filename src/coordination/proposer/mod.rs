//! The proposer: requests and renews the lease of one resource.

mod attempt;
mod event;
mod state;
#[cfg(test)]
mod state_tests;

pub use event::{Abandoned, Event, Grant, Step};
pub use state::Proposer;
#[cfg(test)]
pub(super) use state::{ProposerKey, ReplyKind};
