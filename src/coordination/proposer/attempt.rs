//! Attempts and held leases: their state, and how they end.

use std::time::Duration;

use crate::coordination::members::Votes;
use crate::coordination::protocol::{Accept, Ballot, Live, Message, Nack, Prepare};
use crate::coordination::{FencingToken, Moment, Timing};

use super::event::{Abandoned, Grant};
use super::state::MAX_COUNTER;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) ballot: Ballot,
    /// The end of the requested lease. Fixed before the first message is sent.
    pub(super) ends: Moment,
    /// For a renewal, the ballot of the lease that it renews.
    pub(super) base: Option<Ballot>,
    /// The acceptors that agreed in this phase.
    pub(super) votes: Votes,
    /// The acceptors that rejected this phase.
    pub(super) rejections: Votes,
    /// At least one acceptor will never agree to this attempt.
    pub(super) has_permanent_nack: bool,
    /// Of the leases that acceptors reported as blocking this attempt, the one that lasts longest.
    pub(super) blocking_lease: Option<Live>,
    pub(super) jitter: u64,
    pub(super) phase: Phase,
}

/// The phase of the attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Prepare { high: Option<FencingToken> },
    Accept { token: FencingToken },
}

impl Attempt {
    /// The message of this phase. A resend is identical.
    pub(super) const fn message(&self, ttl: Duration) -> Message {
        let ballot = self.ballot;
        match self.phase {
            Phase::Prepare { .. } => Message::Prepare(Prepare { ballot }),
            Phase::Accept { token } => Message::Accept(Accept { ballot, token, ttl }),
        }
    }

    /// Returns true if this acceptor will reject the attempt permanently: it has promised a higher
    /// ballot, or has accepted the requested token from another owner.
    pub(super) fn is_permanent(&self, nack: Nack) -> bool {
        let is_taken = |high| matches!(self.phase, Phase::Accept { token } if token <= high);
        nack.promised
            .is_some_and(|promised| promised > self.ballot && promised.counter <= MAX_COUNTER)
            || nack.high.is_some_and(is_taken)
    }

    pub(super) fn record_blocking_lease(&mut self, live: Live) {
        self.blocking_lease = self
            .blocking_lease
            .filter(|blocking_lease| blocking_lease.remaining >= live.remaining)
            .or(Some(live));
    }

    /// The reason to report when too many acceptors have rejected the attempt.
    pub(super) fn failure(&self) -> Abandoned {
        match self.blocking_lease {
            Some(live) => Abandoned::Taken {
                by: live.ballot.owner(),
            },
            None => Abandoned::Refused,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HeldLease {
    pub(super) ballot: Ballot,
    pub(super) token: FencingToken,
    pub(super) ends: Moment,
}

impl HeldLease {
    pub(super) fn grant(&self, timing: &Timing) -> Grant {
        Grant {
            token: self.token,
            usable_until: self.usable_until(timing),
            ends: self.ends,
        }
    }

    pub(super) fn usable_until(&self, timing: &Timing) -> Moment {
        self.ends.before(timing.margin())
    }
}
