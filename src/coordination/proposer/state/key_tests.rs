//! A key that lets `search_tests` merge equivalent states of a proposer. The key leaves out the
//! current time. The search tries a resend at every moment, so the key also leaves out the time of
//! the next resend and the number of failures.

use std::time::Duration;

use super::*;
use crate::coordination::AcceptorId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::coordination) struct ProposerKey {
    me: Owner,
    counter: u64,
    floor: Option<FencingToken>,
    attempt: Option<AttemptKey>,
    held: Option<(Ballot, FencingToken, Duration)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct AttemptKey {
    ballot: Ballot,
    left: Duration,
    base: Option<Ballot>,
    votes: u64,
    rejections: u64,
    has_permanent_nack: bool,
    phase: ReplyKind,
    token: Option<FencingToken>,
}

/// The replies that an attempt waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::coordination) enum ReplyKind {
    Promises,
    Grants,
}

impl Proposer {
    pub(in crate::coordination) fn key(&self, now: Moment) -> ProposerKey {
        let Self {
            me,
            members: _,
            timing: _,
            counter,
            floor,
            failures: _,
            attempt,
            held,
            resend_at: _,
        } = *self;
        let attempt = attempt.map(|attempt| {
            let (phase, token) = match attempt.phase {
                Phase::Prepare { high } => (ReplyKind::Promises, high),
                Phase::Accept { token } => (ReplyKind::Grants, Some(token)),
            };
            AttemptKey {
                ballot: attempt.ballot,
                left: attempt.ends.since(now),
                base: attempt.base,
                votes: self.vote_bits(attempt.votes),
                rejections: self.vote_bits(attempt.rejections),
                has_permanent_nack: attempt.has_permanent_nack,
                phase,
                token,
            }
        });
        ProposerKey {
            me,
            counter,
            floor,
            attempt,
            held: held.map(|held| (held.ballot, held.token, held.ends.since(now))),
        }
    }

    /// Returns the ballot and the token of the held lease, even if it has ended.
    pub(in crate::coordination) fn held_lease(&self) -> Option<(Ballot, FencingToken)> {
        self.held.map(|held| (held.ballot, held.token))
    }

    /// The highest counter and token, which rejections can raise.
    pub(in crate::coordination) const fn highest_seen(&self) -> (u64, Option<FencingToken>) {
        (self.counter, self.floor)
    }

    /// The running attempt, and the replies that it waits for.
    pub(in crate::coordination) fn awaited_replies(&self) -> Option<(Ballot, ReplyKind)> {
        self.attempt.map(|attempt| match attempt.phase {
            Phase::Prepare { .. } => (attempt.ballot, ReplyKind::Promises),
            Phase::Accept { .. } => (attempt.ballot, ReplyKind::Grants),
        })
    }

    /// The acceptors that agreed and those that rejected, as bits by index.
    pub(in crate::coordination) fn voters(&self) -> (u64, u64) {
        let attempt = self.attempt;
        attempt.map_or((0, 0), |attempt| {
            (
                self.vote_bits(attempt.votes),
                self.vote_bits(attempt.rejections),
            )
        })
    }

    /// Returns the same proposer with reordered acceptors: the one at index `i` moves to `to[i]`.
    pub(in crate::coordination) fn with_reordered_acceptors(&self, to: &[usize]) -> Self {
        let mut reordered = self.clone();
        let reorder = |votes: Votes| {
            let mut reordered = Votes::default();
            let bits = self.vote_bits(votes);
            for (_, &to) in to.iter().enumerate().filter(|(i, _)| bits >> i & 1 == 1) {
                reordered.add(&self.members, self.members.ids()[to]);
            }
            reordered
        };
        if let Some(attempt) = &mut reordered.attempt {
            attempt.votes = reorder(attempt.votes);
            attempt.rejections = reorder(attempt.rejections);
        }
        reordered
    }

    fn vote_bits(&self, votes: Votes) -> u64 {
        let has = |id: &AcceptorId| {
            let mut others = votes;
            others.remove(&self.members, *id);
            others != votes
        };
        let ids = self.members.ids().iter().enumerate();
        ids.filter(|(_, id)| has(id))
            .fold(0, |bits, (at, _)| bits | 1 << at)
    }
}
