//! A token store in memory.

use crate::Name;
use crate::sync::Lock;
use crate::telemetry::{Labels, event};

use super::{StoreError, TokenRecord, TokenStore};

/// Keeps the highest token in memory, and logs an event about this when it is created.
///
/// After a restart of the process, tokens start from 1 again. A resource that lives longer than the
/// process then rejects them, or cannot tell them from the old ones.
#[derive(Debug)]
pub struct EphemeralTokenStore {
    last: Lock<Option<TokenRecord>>,
}

impl EphemeralTokenStore {
    /// Creates an empty store for the resource `name`.
    pub fn new(name: impl Into<Name>) -> Self {
        Self::with_record(name.into(), None)
    }

    /// Creates a store with the highest token that the gate of the resource has stored durably.
    ///
    /// A token that was granted but never reached the resource is lost with the process, and may be
    /// granted again. So use this only for acceptors that run in the same process as all holders,
    /// because these end together.
    pub fn seeded(name: impl Into<Name>, record: TokenRecord) -> Self {
        Self::with_record(name.into(), Some(record))
    }

    /// Creates an empty store without the event, if another store of the quorum has logged it.
    pub(in crate::coordination) fn unlogged() -> Self {
        Self {
            last: Lock::new(None),
        }
    }

    fn with_record(name: Name, last: Option<TokenRecord>) -> Self {
        event(
            &Labels::new("coordination", name),
            "fencing tokens are kept in memory only",
            format_args!("after a restart of the process, tokens start again"),
        );
        Self {
            last: Lock::new(last),
        }
    }
}

impl TokenStore for EphemeralTokenStore {
    fn load(&self) -> Option<TokenRecord> {
        *self.last.lock()
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        let mut last = self.last.lock();
        if TokenRecord::needs_write(*last, record)? {
            *last = Some(record);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::coordination::{FencingToken, Incarnation, NodeId, Owner};

    fn record(number: u64, incarnation: u128) -> TokenRecord {
        TokenRecord {
            token: FencingToken::from_number(number).unwrap(),
            owner: Some(Owner {
                node: NodeId(1),
                incarnation: Incarnation(incarnation),
            }),
        }
    }

    #[test]
    fn lower_token_and_other_owner_are_rejected() {
        let store = EphemeralTokenStore::new("ledger");
        assert_eq!(store.load(), None);
        store.record(record(7, 1)).unwrap();
        store.record(record(7, 1)).unwrap();
        for late in [
            record(6, 1),
            record(7, 2),
            TokenRecord {
                owner: None,
                ..record(7, 1)
            },
        ] {
            let rejected = store.record(late).unwrap_err();
            assert_matches!(rejected, StoreError::Behind { high } if high.number() == 7);
        }
        assert_eq!(store.load(), Some(record(7, 1)));
        store.record(record(u64::MAX, 2)).unwrap();
        assert_eq!(store.load(), Some(record(u64::MAX, 2)));
        assert_eq!(
            EphemeralTokenStore::seeded("ledger", record(3, 3)).load(),
            Some(record(3, 3))
        );
    }
}
