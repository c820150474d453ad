//! The errors of campaigns and terms.

use std::error::Error as StdError;
use std::fmt;

use crate::coordination::FencingToken;

/// The term is over, so the future that ran under it was dropped.
///
/// Messages that the future had sent may still arrive. The resource has to reject them by their
/// token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeadershipLost {
    token: FencingToken,
}

impl LeadershipLost {
    pub(super) const fn new(token: FencingToken) -> Self {
        Self { token }
    }

    /// Returns the token of the term that is over.
    pub const fn token(&self) -> FencingToken {
        self.token
    }
}

impl fmt::Display for LeadershipLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "leadership term {} has ended", self.token)
    }
}

impl StdError for LeadershipLost {}

/// The reason why a campaign ended without a term, or without a finished job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CampaignError {
    /// No token is left above the highest one that the store or the resource has seen. No node is
    /// elected until an operator has repaired them. A new campaign checks again.
    Exhausted,
    /// The election has ended. Either it was [shut down](super::LeaderElection::shutdown), its
    /// runtime was shut down, or its store or its seal panicked. No further campaign can succeed.
    Stopped,
    /// The term ended while the job of [`lead_once`](super::LeaderElection::lead_once) was running,
    /// and the job was dropped.
    Lost(LeadershipLost),
}

impl fmt::Display for CampaignError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exhausted => {
                f.write_str("no token is left for a new term; check the token stores")
            }
            Self::Stopped => f.write_str("the election has ended"),
            Self::Lost(lost) => write!(f, "the job was dropped: {lost}"),
        }
    }
}

impl StdError for CampaignError {}
