//! Tracks claims whose commit was sent but not confirmed. No other failed claim needs a release.

use mainstay::idempotency::Claim;

use crate::Error;
use crate::connection::Connection;

use super::recent::Recent;

/// The layer looks a claim up within seconds of its commit, long before the entry is evicted.
static UNCONFIRMED: Recent<()> = Recent::new();

/// Commits a claim, and remembers the claim if the commit fails or is dropped.
pub(super) async fn commit(connection: &mut Connection<'_>, claim: &Claim) -> Result<(), Error> {
    let mut unconfirmed = Unconfirmed(Some(claim));
    connection.commit().await?;
    unconfirmed.0 = None;
    Ok(())
}

pub(super) fn contains(claim: &Claim) -> bool {
    UNCONFIRMED.get(claim).is_some()
}

struct Unconfirmed<'a>(Option<&'a Claim>);

impl Drop for Unconfirmed<'_> {
    fn drop(&mut self) {
        if let Some(claim) = self.0 {
            UNCONFIRMED.insert(claim, ());
        }
    }
}
