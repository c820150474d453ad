//! The errors of a gate.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use crate::context::{Carrier, Field};
use crate::coordination::{FencingToken, MalformedToken, StoreError};
use crate::{Executed, Kind, Name, Rejection};

/// The token is older than the highest token that the gate has seen.
///
/// A leader that receives this error while its lease is valid must be elected again, with a token
/// above [`high`](Self::high). Its election has lost tokens, or the higher token comes from another
/// election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stale {
    token: FencingToken,
    high: FencingToken,
}

impl Stale {
    /// The response field that carries [`high`](Self::high).
    pub const FIELD: Field = Field::known("fencing-token-high");

    pub(super) const fn new(token: FencingToken, high: FencingToken) -> Self {
        Self { token, high }
    }

    /// Returns the rejected token.
    pub const fn token(&self) -> FencingToken {
        self.token
    }

    /// Returns the highest token that the gate has seen.
    pub const fn high(&self) -> FencingToken {
        self.high
    }

    /// Creates the rejection of a call, with this error as its source. `layer` is the name of the
    /// rejecting layer instance.
    pub fn rejection(self, layer: Name) -> Rejection {
        Rejection::new(Kind::StaleToken, Executed::No, layer).with_source(Arc::new(self))
    }

    /// Reads the highest token that a gate has seen from the fields of its response. A leader whose
    /// lease is valid passes it to
    /// [`superseded_by`](crate::coordination::LeaseGuard::superseded_by) and campaigns again.
    ///
    /// Trust this value only if it comes from your own resource. If it is the largest possible
    /// token, no later term can begin.
    ///
    /// # Errors
    /// If the field is not a valid token, or occurs more than once.
    pub fn read_high(fields: &impl Carrier) -> Result<Option<FencingToken>, MalformedToken> {
        FencingToken::read_from(fields, Self::FIELD)
    }
}

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "token {} is stale: the highest token seen is {}",
            self.token, self.high
        )
    }
}

impl StdError for Stale {}

/// The reason why a gate did not grant a permit.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum GateError {
    /// The token is of an earlier term.
    Stale(Stale),
    /// The token's term is not recorded in the gate's store yet. Only a call that may wait can
    /// record it.
    Unrecorded,
    /// The term could not be recorded, so no access with its token is allowed.
    Store(StoreError),
}

impl GateError {
    /// Returns the highest token that the gate has seen, if the rejected token was stale.
    pub const fn high(&self) -> Option<FencingToken> {
        match self {
            Self::Stale(stale) => Some(stale.high()),
            Self::Unrecorded | Self::Store(_) => None,
        }
    }

    /// Creates the rejection of a call. Its source is the [`Stale`] or the [`StoreError`], if there
    /// is one. `layer` is the name of the rejecting layer instance.
    pub fn rejection(self, layer: Name) -> Rejection {
        let unrecorded = |layer| Rejection::new(Kind::TermUnrecorded, Executed::No, layer);
        match self {
            Self::Stale(stale) => stale.rejection(layer),
            Self::Unrecorded => unrecorded(layer),
            Self::Store(error) => unrecorded(layer).with_source(Arc::new(error)),
        }
    }
}

impl From<Stale> for GateError {
    fn from(stale: Stale) -> Self {
        Self::Stale(stale)
    }
}

impl fmt::Display for GateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stale(stale) => stale.fmt(f),
            Self::Unrecorded => {
                f.write_str("the term is not recorded yet; call `enter` to wait for it")
            }
            Self::Store(_) => f.write_str("the gate could not record the term in its token store"),
        }
    }
}

impl StdError for GateError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Store(error) => Some(error),
            Self::Stale(_) | Self::Unrecorded => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn stale_token_rejection_carries_highest_token() {
        let high = FencingToken::from_number(7).unwrap();
        let stale = Stale::new(FencingToken::FIRST, high);
        assert_eq!(GateError::from(stale).high(), Some(high));
        assert_eq!(
            stale.to_string(),
            "token 1 is stale: the highest token seen is 7"
        );
        let rejection = stale.rejection(Name::from("ledger"));
        assert_eq!(
            (rejection.kind(), rejection.executed()),
            (Kind::StaleToken, Executed::No)
        );
        let source = rejection
            .source()
            .and_then(|source| source.downcast_ref::<Stale>());
        assert_eq!(source, Some(&stale));
    }

    #[test]
    fn unrecorded_term_rejection_has_store_error_as_source() {
        let rejection = GateError::Store(StoreError::Failed).rejection(Name::from("ledger"));
        assert_eq!(
            (rejection.kind(), rejection.executed(), rejection.layer()),
            (Kind::TermUnrecorded, Executed::No, "ledger")
        );
        let source = rejection
            .source()
            .and_then(|source| source.downcast_ref::<StoreError>());
        assert_matches!(source, Some(StoreError::Failed));
        let waits = GateError::Unrecorded.rejection(Name::from("ledger"));
        assert_eq!(waits.kind(), Kind::TermUnrecorded);
        assert!(waits.source().is_none());
    }
}
