//! A stored idempotency key, and the response that each operation derives from it.

use std::time::Duration;

use bytes::Bytes;
use mainstay::idempotency::{Claim, Claimed, Fenced, OnLeaseExpired, Stored, Tombstone};

use crate::Error;
use crate::driver::Row;

/// A key that has not expired.
#[derive(Debug)]
pub(super) struct Entry {
    fingerprint: Vec<u8>,
    /// `None` if the last owner took over an expired claim and then released it.
    owner: Option<Vec<u8>>,
    attempt: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    Done(Stored),
    InFlight { lease_left: Duration },
    LeaseExpired,
}

/// How to proceed with a claim to a known key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Respond(Claimed),
    /// Take the key, unless it has changed since it was read.
    Take,
}

impl Entry {
    pub(super) fn read(row: &Row) -> Result<Self, Error> {
        let attempt: i64 = row.get("attempt")?;
        let lease_left: Option<f64> = row.get("left")?;
        let state = match lease_left {
            Some(left) if left > 0.0 => State::InFlight {
                lease_left: Duration::try_from_secs_f64(left).unwrap_or(Duration::MAX),
            },
            Some(_) => State::LeaseExpired,
            None => {
                let record: Option<&[u8]> = row.get("record")?;
                let reason: Option<&str> = row.get("tombstone")?;
                State::Done(match record {
                    Some(record) => Stored::Record(Bytes::copy_from_slice(record)),
                    None => Stored::Tombstone(Tombstone::of_label(reason.unwrap_or_default())),
                })
            }
        };
        Ok(Self {
            fingerprint: row.get("fingerprint")?,
            owner: row.get("owner")?,
            attempt: attempt.unsigned_abs(),
            state,
        })
    }

    fn is_owned_by(&self, claim: &Claim) -> bool {
        self.owner.as_deref() == Some(&claim.owner.number().to_be_bytes())
    }

    pub(super) fn claim(self, claim: &Claim) -> Next {
        if self.fingerprint != claim.fingerprint.as_bytes() {
            return Next::Respond(Claimed::Mismatch);
        }
        let is_owner = self.is_owned_by(claim);
        match (self.state, claim.on_lapse) {
            (State::Done(stored), _) => Next::Respond(Claimed::Done(stored)),
            _ if is_owner => Next::Take,
            (State::InFlight { lease_left }, _) => Next::Respond(Claimed::InFlight { lease_left }),
            (State::LeaseExpired, OnLeaseExpired::TakeOver) => Next::Take,
            (State::LeaseExpired, OnLeaseExpired::Indeterminate) => {
                let attempt = self.attempt;
                Next::Respond(Claimed::OutcomeUnknown { attempt })
            }
        }
    }

    /// Returns the response to a finish that changed no row. `None`: try again, as for a missing
    /// key.
    pub(super) fn finish(&self, claim: &Claim) -> Option<Fenced> {
        match self.state {
            State::Done(_) if self.is_owned_by(claim) => Some(Fenced::Applied),
            // Another statement has given the key to this owner meanwhile.
            _ if self.is_owned_by(claim) => None,
            _ if self.owner.is_none() && self.fingerprint == claim.fingerprint.as_bytes() => None,
            _ => Some(Fenced::Superseded),
        }
    }

    /// Returns the response to a renewal or a release that changed no row. `finished` is the
    /// response for the owner of a finished key. `None`: try again.
    pub(super) fn unchanged(&self, claim: &Claim, finished: Fenced) -> Option<Fenced> {
        match self.state {
            _ if self.owner.is_none() => Some(Fenced::Gone),
            State::Done(_) if self.is_owned_by(claim) => Some(finished),
            _ if self.is_owned_by(claim) => None,
            _ => Some(Fenced::Superseded),
        }
    }

    /// Returns the result, if the key is finished and belongs to the request of `claim`.
    pub(super) fn stored(self, claim: &Claim) -> Option<Stored> {
        match self.state {
            State::Done(stored) if self.fingerprint == claim.fingerprint.as_bytes() => Some(stored),
            _ => None,
        }
    }
}
