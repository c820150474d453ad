//! Requests to an acceptor, its responses and its errors.

use std::error::Error as StdError;
use std::fmt;
use std::time::Duration;

use crate::coordination::protocol::{Answer, Ballot, Message, Reply};
use crate::coordination::{AcceptorId, StoreError};
use crate::value::Name;

/// A request from a node to an acceptor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields))]
pub struct LeaseRequest {
    /// The resource to lease. An acceptor serves one resource and rejects requests for any other.
    pub resource: Name,
    /// The content of the request.
    pub ask: Ask,
}

/// The content of a [`LeaseRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(rename_all = "snake_case", deny_unknown_fields)
)]
pub enum Ask {
    /// A message of a proposer. The acceptor responds at once, or after it has written a new term
    /// to disk.
    Message(Message),
    /// Waits until the acceptor has no active lease. The response is [`Free`](LeaseResponse::Free),
    /// or [`Silence`](LeaseResponse::Silence) if the time is over before.
    Wait {
        /// The longest time to wait.
        within: Duration,
    },
}

/// A response from an acceptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(rename_all = "snake_case", deny_unknown_fields)
)]
pub enum LeaseResponse {
    /// The acceptor has no reply. This is the response to a release, to any message in quarantine,
    /// and to a wait that timed out. It is not a failure, so layers around the transport should not
    /// count it as one.
    Silence,
    /// The reply to a [`Prepare`](crate::coordination::protocol::Prepare) or an
    /// [`Accept`](crate::coordination::protocol::Accept).
    Reply(Reply),
    /// The response to [`Ask::Wait`]: there is no active lease. This is a hint, and safety never
    /// depends on it.
    Free {
        /// The highest ballot that the acceptor has promised. The next attempt must use a higher
        /// one.
        #[cfg_attr(
            feature = "serde",
            serde(deserialize_with = "crate::coordination::wire::required_option")
        )]
        promised: Option<Ballot>,
    },
}

impl From<Answer<'static>> for LeaseResponse {
    fn from(answer: Answer<'static>) -> Self {
        match answer {
            Answer::Reply(reply) => Self::Reply(reply),
            Answer::Silence | Answer::Write(_) => Self::Silence,
        }
    }
}

impl LeaseResponse {
    /// Returns false if the response names another acceptor than `from`.
    pub(super) fn is_from(&self, from: AcceptorId) -> bool {
        match self {
            Self::Reply(Reply::Promise(promise)) => promise.from == from,
            Self::Reply(Reply::Accepted(accepted)) => accepted.from == from,
            Self::Reply(Reply::Nack(nack)) => nack.from == from,
            Self::Silence | Self::Free { .. } => true,
        }
    }
}

/// Why an acceptor did not respond. After any of these errors, nothing was granted.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum AcceptorError {
    /// The request is for another resource.
    Resource {
        /// The resource of this acceptor.
        serves: Name,
    },
    /// A write to the store failed, or its result is unknown. The acceptor has stopped permanently.
    /// Open its store again and create a new acceptor.
    Failed {
        /// The error of the store. `None` if the store panicked.
        source: Option<StoreError>,
    },
    /// The runtime is shutting down and did not process the request.
    Stopped,
}

impl fmt::Display for AcceptorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resource { serves } => {
                write!(f, "this acceptor serves only the resource {serves:?}")
            }
            Self::Failed { .. } => f.write_str(
                "the acceptor has failed; open its store again and create a new acceptor",
            ),
            Self::Stopped => f.write_str("the runtime of the acceptor is shutting down"),
        }
    }
}

impl StdError for AcceptorError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Failed {
                source: Some(source),
            } => Some(source),
            _ => None,
        }
    }
}
