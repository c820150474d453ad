//! The results that handlers have given to their transactions.
//!
//! A transaction can roll back although its commit returns `Ok`. The layer must not store a success
//! for it, and only this process knows that the transaction was meant to finish the key.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use mainstay::idempotency::{Claim, Stored};

use super::store::{columns, owner};

/// The size of a generation. Only executions that run, or that have stored nothing, count.
const GENERATION: usize = 32_768;

/// One for the process, because the handler and the layer may each have made their own store.
static OFFERS: Mutex<Offers> = Mutex::new(Offers::new());

/// The key and the owner of a claim.
type Id = ([u8; 32], [u8; 16]);

/// The hash of the last result of each claim. The older generation is dropped when the newer one is
/// full.
struct Offers {
    newer: BTreeMap<Id, u64>,
    older: BTreeMap<Id, u64>,
}

impl Offers {
    const fn new() -> Self {
        Self {
            newer: BTreeMap::new(),
            older: BTreeMap::new(),
        }
    }

    fn insert(&mut self, id: Id, hash: u64) {
        if self.newer.len() >= GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(id, hash);
    }

    fn get(&self, id: &Id) -> Option<u64> {
        self.newer.get(id).or_else(|| self.older.get(id)).copied()
    }
}

/// Records that a transaction is to finish the key with `result`.
pub(super) fn remember(claim: &Claim, result: &Stored) {
    let hash = hash(result);
    offers().insert(id(claim), hash);
}

pub(super) fn forget(claim: &Claim) {
    let mut offers = offers();
    offers.newer.remove(&id(claim));
    offers.older.remove(&id(claim));
}

/// Returns true if `result` is true only after the commit of the handler's transaction.
pub(super) fn needs_commit(claim: &Claim, result: &Stored) -> bool {
    let offered = offers().get(&id(claim));
    offered.is_some_and(|offered| is_success(result) || offered == hash(result))
}

/// Recognises a success in the stored formats of the core. It may differ from the result of the
/// transaction, for example by a header that a middleware has added.
fn is_success(result: &Stored) -> bool {
    const GRPC: &[u8] = b"grpc-status";
    match columns(result).0 {
        // The record of `DoneOnly`.
        Some([]) => true,
        // The version and the status of an HTTP response. Errors of gRPC have the status 200 too.
        Some([1, high, low, rest @ ..]) => {
            (200..400).contains(&u16::from_be_bytes([*high, *low]))
                && !rest.windows(GRPC.len()).any(|bytes| bytes == GRPC)
        }
        _ => false,
    }
}

fn offers() -> MutexGuard<'static, Offers> {
    OFFERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn id(claim: &Claim) -> Id {
    (*claim.key.as_bytes(), owner(claim))
}

fn hash(result: &Stored) -> u64 {
    let mut hasher = DefaultHasher::new();
    columns(result).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_last_a_generation_and_are_bounded() {
        let id = |number: usize| ([0; 32], u128::try_from(number).unwrap().to_be_bytes());
        let mut offers = Offers::new();
        for number in 0..3 * GENERATION {
            offers.insert(id(number), 7);
            assert_eq!(offers.get(&id(number.saturating_sub(GENERATION))), Some(7));
        }
        assert_eq!(offers.newer.len() + offers.older.len(), 2 * GENERATION);
    }
}
