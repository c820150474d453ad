//! The start of a request's path that a router has hidden from the layer.

use super::{Fingerprint, Hasher};

/// The hash of the prefix that axum's `nest` has removed from a path.
///
/// The fingerprint lacks the prefix, and stores contain such fingerprints. So the record keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)] // public because `Prepare` and `Capture` name it
pub struct HiddenPrefix(pub(crate) u128);

impl HiddenPrefix {
    /// Hashes `prefix`. The result must never change, because records contain it.
    pub(crate) fn of(prefix: &str) -> Self {
        if prefix.is_empty() {
            return Self(0);
        }
        let hash = Fingerprint::hashed(Hasher::new("prefix").part(prefix.as_bytes()));
        let half = hash.as_bytes().first_chunk().copied().unwrap_or_default();
        Self(u128::from_be_bytes(half))
    }
}
