//! Remembers the results that handlers have passed to `finish_in`.
//!
//! A transaction can roll back although its commit returns `Ok`. The layer must not store a success
//! for it. Only this process has a record that the transaction was meant to finish the key.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use mainstay::idempotency::{Claim, Stored};

use super::recent::Recent;
use super::store::columns;

/// The hash of the last result of each execution that is running or has stored nothing. It is
/// global, because the handler and the layer may each have created their own store.
static PENDING_RESULTS: Recent<u64> = Recent::new();

/// Records that a transaction is to finish the key with `result`.
pub(super) fn remember(claim: &Claim, result: &Stored) {
    PENDING_RESULTS.insert(claim, hash(result));
}

pub(super) fn forget(claim: &Claim) {
    PENDING_RESULTS.remove(claim);
}

/// Returns true if `result` is valid only after the handler's transaction has committed.
pub(super) fn needs_commit(claim: &Claim, result: &Stored) -> bool {
    let pending = PENDING_RESULTS.get(claim);
    pending.is_some_and(|pending| is_success(result) || pending == hash(result))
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

fn hash(result: &Stored) -> u64 {
    let mut hasher = DefaultHasher::new();
    columns(result).hash(&mut hasher);
    hasher.finish()
}
