//! Sealing a resource at the start of a term.

use std::error::Error as StdError;
use std::fmt;
use std::future::Future;

use crate::coordination::{FencingGate, FencingToken, GateError};

/// Locks earlier terms out of a resource before a new leader starts.
///
/// Implemented for a [`FencingGate`] in this process, and for closures, which can reach a resource
/// elsewhere. A seal that panics ends the election.
///
/// **Keep passwords and rows out of the seal's errors.** The election logs their texts,
/// and removes only the secrets of URLs.
pub trait Seal: Send + Sync + 'static {
    /// Seals the resource for the term of `token`. Returns when no earlier term is admitted any
    /// more and no access of an earlier term is in progress.
    ///
    /// # Errors
    /// See [`Unsealed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the resource may be sealed.
    fn seal(&self, token: FencingToken) -> impl Future<Output = Result<(), Unsealed>> + Send;
}

/// The reason why a new term could not begin.
#[derive(Debug)]
#[non_exhaustive]
pub enum Unsealed {
    /// The resource has seen a later term, so the lease store has lost tokens. The next campaign
    /// requests a token above that term.
    Stale {
        /// The highest token that the resource has seen.
        high: FencingToken,
    },
    /// The seal failed. The resource may be sealed or not.
    Failed(Box<dyn StdError + Send + Sync>),
}

impl From<GateError> for Unsealed {
    fn from(error: GateError) -> Self {
        match error.high() {
            Some(high) => Self::Stale { high },
            None => Self::Failed(Box::new(error)),
        }
    }
}

impl fmt::Display for Unsealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stale { high } => write!(f, "the resource has already seen term {high}"),
            Self::Failed(_) => f.write_str("the resource could not be sealed"),
        }
    }
}

impl StdError for Unsealed {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Failed(source) => Some(&**source),
            Self::Stale { .. } => None,
        }
    }
}

impl Seal for FencingGate {
    async fn seal(&self, token: FencingToken) -> Result<(), Unsealed> {
        Ok(Self::seal(self, token).await?)
    }
}

impl<F, R> Seal for F
where
    F: Fn(FencingToken) -> R + Send + Sync + 'static,
    R: Future<Output = Result<(), Unsealed>> + Send,
{
    fn seal(&self, token: FencingToken) -> impl Future<Output = Result<(), Unsealed>> + Send {
        self(token)
    }
}

/// Seals nothing. Use it for work that needs no fencing, or that seals the resource itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoSeal;

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl Seal for NoSeal {
    async fn seal(&self, _token: FencingToken) -> Result<(), Unsealed> {
        Ok(())
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use std::assert_matches;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn sealing_a_gate_with_an_old_token_reports_the_highest() {
        let high = FencingToken::from_number(7).unwrap();
        let gate = FencingGate::in_memory(Some(high));
        let rejected = Seal::seal(&gate, FencingToken::FIRST).now_or_never();
        let Some(Err(error)) = rejected else {
            panic!("{rejected:?}");
        };
        assert_matches!(error, Unsealed::Stale { high: seen } if seen == high);
        assert_eq!(error.to_string(), "the resource has already seen term 7");
        let sealed = Seal::seal(&gate, high).now_or_never();
        assert_matches!(sealed, Some(Ok(())));
    }

    #[test]
    fn error_of_a_failed_seal_has_the_gate_error_as_source() {
        let error = Unsealed::from(GateError::Unrecorded);
        let source = error.source().unwrap().to_string();
        assert_eq!(source, GateError::Unrecorded.to_string());
    }
}
