//! The errors of requests.

use std::error::Error as StdError;
use std::fmt;
use std::iter::successors;
use std::time::Duration;

use mainstay::telemetry::without_secrets;

use crate::record::TOKEN;

/// Why the Lease could not be read or written.
///
/// It is the source of the store's `AcquireError` and `RenewError`. An election logs it as a
/// warning, and tries again.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The API server responded with 403. Usually the Role lacks the verb.
    #[non_exhaustive]
    Forbidden {
        /// `get`, `create` or `update`.
        verb: &'static str,
        /// The response, which names the user and the namespace.
        source: Box<kube::Error>,
    },
    /// The API server rejected the request for another reason, or the connection failed.
    #[non_exhaustive]
    Request {
        /// `get`, `create` or `update`.
        verb: &'static str,
        /// The error of the client.
        source: Box<kube::Error>,
    },
    /// No response arrived within this time. The request may have taken effect.
    TimedOut(Duration),
    /// Another program changed the Lease before each of several writes.
    Contended,
    /// The annotation with the last token has this value, which is not a token.
    Unreadable(String),
}

impl Error {
    /// Returns this error and its causes, for a log.
    pub(crate) fn detail(&self) -> String {
        let causes = successors(self.source(), |&cause| cause.source());
        without_secrets(causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}")))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forbidden { verb, .. } => write!(
                f,
                "the verb `{verb}` is forbidden for the lease; check the role and its binding"
            ),
            Self::Request { verb, .. } => write!(f, "the request to {verb} the lease failed"),
            Self::TimedOut(limit) => write!(f, "the API server did not respond within {limit:?}"),
            Self::Contended => f.write_str("another program keeps changing the lease"),
            Self::Unreadable(value) => write!(
                f,
                "the annotation {TOKEN} of the lease is {value:?}; set it to a number that is at \
                 least the last token"
            ),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Forbidden { source, .. } | Self::Request { source, .. } => Some(&**source),
            Self::TimedOut(_) | Self::Contended | Self::Unreadable(_) => None,
        }
    }
}
