//! The trait of token stores, and its errors.

use std::error::Error as StdError;
use std::fmt::{self, Debug};
use std::io;
use std::sync::Arc;

use crate::coordination::{FencingToken, Owner};

/// The highest token and its owner. An acceptor or a gate must keep this record for as long as it
/// exists. An acceptor that has lost it must not come back, except under a new
/// [`AcceptorId`](crate::coordination::AcceptorId).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TokenRecord {
    /// The highest token.
    pub token: FencingToken,
    /// The owner of this term. With `None` the owner is unknown, and no node can use this token
    /// again.
    pub owner: Option<Owner>,
}

impl TokenRecord {
    /// Returns `Ok(true)` if `next` must be written after `last`, and `Ok(false)` if it is stored
    /// already.
    pub(super) fn needs_write(last: Option<Self>, next: Self) -> Result<bool, StoreError> {
        match last {
            Some(last) if last == next => Ok(false),
            Some(last) if last.token >= next.token => Err(StoreError::Behind { high: last.token }),
            Some(_) | None => Ok(true),
        }
    }
}

/// Stores the highest token of one resource, for one acceptor or one gate.
///
/// If the data is lost, the acceptor or gate that used this store must not continue under its old
/// identity.
///
/// **Keep passwords and rows out of the store's errors.** The fencing layer does not log their
/// texts. An election logs them if the store of its `FencingGate` or of an acceptor fails, and
/// removes only the secrets of URLs.
pub trait TokenStore: Debug + Send + Sync + 'static {
    /// Returns the stored record, or `None` before the first term. Does not block.
    fn load(&self) -> Option<TokenRecord>;

    /// Stores `record`. After this returns, the record survives a crash of the machine. Storing the
    /// same record again succeeds.
    ///
    /// This may block the thread while the disk writes. It is called once for each term.
    ///
    /// # Errors
    /// Returns [`StoreError::Behind`] if the token is lower than the stored one, or equal with
    /// another owner. Then nothing was changed.
    ///
    /// After any other error, the record may or may not be stored. The caller must not rely on
    /// either.
    fn record(&self, record: TokenRecord) -> Result<(), StoreError>;
}

/// Why a store could not be opened, or a record could not be stored.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StoreError {
    /// The name of the store is not 1 to 32 bytes long.
    Name,
    /// The file does not exist. If it has existed before, its data is lost, and the acceptor or
    /// gate that used it needs a new identity.
    Missing,
    /// The file exists already, so it was not created.
    Exists,
    /// The store is already open, in this process or in another one.
    Locked,
    /// The file is not a token store, or it has another name.
    Foreign,
    /// The file is damaged in a way that a crash cannot cause. The text describes the damage.
    Corrupt(&'static str),
    /// The token is lower than the stored one, or equal with another owner.
    Behind {
        /// The stored token.
        high: FencingToken,
    },
    /// An earlier write failed, so the content of the disk is unknown. Open the store again.
    Failed,
    /// An error of the file system.
    Io(Arc<io::Error>),
}

impl From<io::Error> for StoreError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => f.write_str("the name of a token store must be 1 to 32 bytes long"),
            Self::Missing => {
                f.write_str("the token store does not exist; create it only for the first start")
            }
            Self::Exists => f.write_str("the token store exists already; open it instead"),
            Self::Locked => {
                f.write_str("the token store is already open, in this process or in another one")
            }
            Self::Foreign => f.write_str("the file is not a token store with this name"),
            Self::Corrupt(damage) => write!(f, "the token store is damaged: {damage}"),
            Self::Behind { high } => write!(f, "the token store already has token {high}"),
            Self::Failed => {
                f.write_str("an earlier write to the token store failed; open the store again")
            }
            Self::Io(_) => f.write_str("the token store could not be read or written"),
        }
    }
}

impl StdError for StoreError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self {
            Self::Io(error) => Some(&**error),
            _ => None,
        }
    }
}
