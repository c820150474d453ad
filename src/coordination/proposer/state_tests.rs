//! Tests of the proposer's decisions. The numbers refer to its invariants.

mod release;
mod schedule;
mod split;

use std::assert_matches;
use std::time::Duration;

use super::{state::MAX_COUNTER, *};
use crate::coordination::protocol::{
    Accept, Accepted, Ballot, Live, Message, Nack, Prepare, Promise, Release, Reply,
};
use crate::coordination::{
    AcceptorId, FencingToken, Incarnation, Members, MembersConfig, Moment, NodeId, Owner, Timing,
    TimingConfig,
};

impl Proposer {
    /// The ballot of the attempt that got the lease.
    pub(in crate::coordination) fn held_ballot(&self) -> Option<Ballot> {
        self.held.map(|held| held.ballot)
    }
}

const MS: Duration = Duration::from_millis(1);
/// The jitter value in the middle of the range, which leaves a duration unchanged.
const NO_JITTER: u64 = 1 << 63;

fn at(ms: u32) -> Moment {
    Moment::from_origin(MS * ms)
}

fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).unwrap()
}

const ME: Owner = Owner {
    node: NodeId(1),
    incarnation: Incarnation(1),
};
const OTHER: Owner = Owner {
    node: NodeId(2),
    incarnation: Incarnation(2),
};

/// A proposer with acceptors 0 to 2, a ttl of 1 s and a margin of 100 ms.
fn proposer() -> Proposer {
    let config = TimingConfig::default().ttl(1000 * MS).margin(100 * MS);
    let timing = Timing::new(config.drift(0.0)).unwrap();
    let members = Members::new(MembersConfig::new([0, 1, 2].map(AcceptorId))).unwrap();
    Proposer::new(ME, members, timing)
}

fn ballot_of(step: Step) -> Ballot {
    match step.send {
        Some(Message::Prepare(Prepare { ballot })) => ballot,
        other => panic!("expected a prepare, got {other:?}"),
    }
}

fn promise(ballot: Ballot, from: u32, live: Option<Live>, high: u64) -> Reply {
    let (from, high) = (AcceptorId(from), FencingToken::from_number(high));
    Reply::Promise(Promise {
        ballot,
        from,
        live,
        high,
    })
}

fn accepted(ballot: Ballot, from: u32) -> Reply {
    let from = AcceptorId(from);
    Reply::Accepted(Accepted { ballot, from })
}

fn nack(ballot: Ballot, from: u32, promised: u64, high: u64) -> Reply {
    let promised = Ballot {
        counter: promised,
        owner: OTHER,
    };
    Reply::Nack(Nack {
        ballot,
        from: AcceptorId(from),
        promised: Some(promised),
        live: None,
        high: FencingToken::from_number(high),
    })
}

/// Delivers promises of acceptors 0 and 1, and returns the token that is requested.
fn deliver_promises(
    proposer: &mut Proposer,
    ballot: Ballot,
    live: Option<Live>,
    high: u64,
    now: Moment,
) -> u64 {
    assert_eq!(
        proposer.handle(promise(ballot, 0, live, high), now),
        Step::NONE
    );
    match proposer.handle(promise(ballot, 1, live, 0), now).send {
        Some(Message::Accept(Accept { token, ttl, .. })) => {
            assert_eq!(ttl, 1000 * MS);
            token.number()
        }
        other => panic!("expected an accept, got {other:?}"),
    }
}

/// Elects the proposer with an attempt that starts at the origin and succeeds at `now`.
fn elect(proposer: &mut Proposer, now: Moment) -> Ballot {
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(proposer, ballot, None, 0, now);
    assert_eq!(proposer.handle(accepted(ballot, 0), now), Step::NONE);
    let step = proposer.handle(accepted(ballot, 1), now);
    assert_matches!(step.event, Some(Event::Elected(_)), "{step:?}");
    ballot
}

fn abandon_reason(step: Step) -> Abandoned {
    match step.event {
        Some(Event::Abandoned { why, .. }) => why,
        other => panic!("expected a failed attempt, got {other:?}"),
    }
}

#[test]
fn i1_lease_time_counts_from_before_the_request() {
    let mut proposer = proposer();
    elect(&mut proposer, at(300));
    let grant = proposer.grant(at(300)).unwrap();
    assert_eq!(
        (grant.token, grant.usable_until, grant.ends),
        (token(1), at(900), at(1000))
    );
    assert!(proposer.grant(at(899)).is_some());
    assert!(
        proposer.grant(at(900)).is_none(),
        "the lease is not usable in the margin"
    );
    assert_eq!(proposer.held_until(), Some(at(1000)));
}

#[test]
fn i1_late_majority_is_ignored() {
    for late in [900, 999, 1000, u32::MAX] {
        let mut proposer = proposer();
        let ballot = ballot_of(proposer.start(Moment::ORIGIN, 0));
        deliver_promises(&mut proposer, ballot, None, 0, at(899));
        let _ = proposer.handle(accepted(ballot, 0), at(899));
        let step = proposer.handle(accepted(ballot, 1), at(late));
        assert_eq!(abandon_reason(step), Abandoned::TimedOut, "{late}");
        assert!(proposer.held_until().is_none());
    }
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, 0));
    let step = proposer.handle(promise(ballot, 0, None, 0), at(1000));
    assert_eq!(abandon_reason(step), Abandoned::TimedOut);
}

#[test]
fn i2_new_term_uses_a_token_above_all_known_ones() {
    let request_token = |proposer: &mut Proposer, high| {
        let ballot = ballot_of(proposer.start(Moment::ORIGIN, 0));
        deliver_promises(proposer, ballot, None, high, Moment::ORIGIN)
    };
    let mut one = proposer();
    assert_eq!(request_token(&mut one, 0), 1);
    assert_eq!(
        request_token(&mut one, 0),
        2,
        "the first token was already requested"
    );
    assert_eq!(request_token(&mut one, 7), 8);
    one.raise_floor(token(40));
    one.raise_floor(token(30));
    assert_eq!(request_token(&mut one, 7), 41);
    let ballot = ballot_of(one.start(Moment::ORIGIN, 0));
    let _ = one.handle(nack(ballot, 2, 0, 50), Moment::ORIGIN);
    assert_eq!(request_token(&mut one, 7), 51);
}

#[test]
fn attempt_fails_after_the_last_token_or_ballot() {
    let mut one = proposer();
    let ballot = ballot_of(one.start(Moment::ORIGIN, 0));
    let _ = one.handle(promise(ballot, 0, None, u64::MAX - 1), Moment::ORIGIN);
    let step = one.handle(promise(ballot, 1, None, u64::MAX), Moment::ORIGIN);
    assert_eq!(
        (step.send, abandon_reason(step)),
        (None, Abandoned::Exhausted)
    );

    let mut two = proposer();
    elect(&mut two, at(0));
    two.counter = u64::MAX;
    let step = two.start(at(1), 0);
    assert_eq!(
        (step.send, abandon_reason(step)),
        (None, Abandoned::Exhausted)
    );
    assert!(two.grant(at(1)).is_some());
}

#[test]
fn impossibly_high_ballot_is_ignored() {
    for invalid in [MAX_COUNTER + 1, u64::MAX] {
        let mut proposer = proposer();
        let ballot = elect(&mut proposer, at(0));
        let _ = proposer.handle(nack(ballot, 0, invalid, 0), at(0));
        proposer.outrank(Ballot {
            counter: invalid,
            owner: OTHER,
        });
        let next = ballot_of(proposer.start(at(1), 0));
        assert_eq!(next.counter, ballot.counter + 1);
        let _ = proposer.handle(nack(next, 0, MAX_COUNTER, 0), at(1));
        assert_eq!(ballot_of(proposer.start(at(2), 0)).counter, MAX_COUNTER + 1);
    }
}

#[test]
fn i3_renewal_keeps_the_token_despite_its_own_lease() {
    let mut proposer = proposer();
    let held = elect(&mut proposer, at(0));
    let renewal = ballot_of(proposer.start(at(334), NO_JITTER));
    assert!(renewal > held);
    let live = Some(Live {
        ballot: held,
        remaining: 600 * MS,
    });
    assert_eq!(
        deliver_promises(&mut proposer, renewal, live, 9, at(340)),
        1
    );
    let _ = proposer.handle(accepted(renewal, 0), at(340));
    assert_eq!(proposer.grant(at(340)).unwrap().ends, at(1000), "not yet");
    let step = proposer.handle(accepted(renewal, 2), at(350));
    let Some(Event::Renewed(grant)) = step.event else {
        panic!("{step:?}");
    };
    assert_eq!((grant.token, grant.ends), (token(1), at(1334)));
}

#[test]
fn i3_renewal_after_the_lease_ended_fails() {
    for late in [900, 999, 1000, 1333, 1334, u32::MAX] {
        let mut proposer = proposer();
        elect(&mut proposer, at(0));
        let renewal = ballot_of(proposer.start(at(334), NO_JITTER));
        deliver_promises(&mut proposer, renewal, None, 0, at(340));
        let _ = proposer.handle(accepted(renewal, 0), at(340));
        let mut by_time = proposer.clone();
        let step = proposer.handle(accepted(renewal, 1), at(late));
        assert_eq!(abandon_reason(step), Abandoned::Expiring, "{late}");
        assert_eq!(proposer.handle(accepted(renewal, 1), at(late)), Step::NONE);
        assert!(proposer.grant(at(late)).is_none());
        assert_eq!(
            abandon_reason(by_time.tick(at(late), 0)),
            Abandoned::Expiring
        );
    }
}

#[test]
fn own_lease_of_a_lost_attempt_blocks_a_new_one() {
    let mut proposer = proposer();
    let old = ballot_of(proposer.start(Moment::ORIGIN, 0));
    let ballot = ballot_of(proposer.start(at(1), 0));
    let live = Some(Live {
        ballot: old,
        remaining: 500 * MS,
    });
    assert_eq!(
        proposer.handle(promise(ballot, 0, live, 0), at(1)),
        Step::NONE
    );
    let step = proposer.handle(promise(ballot, 1, live, 0), at(1));
    let retry = 500 * MS;
    assert_eq!(
        step,
        Step::event(Event::Abandoned {
            why: Abandoned::Taken { by: ME },
            retry
        })
    );
}

/// One acceptor missed the last renewal. Another one granted a renewal that failed.
#[test]
fn own_leases_do_not_block_a_renewal() {
    let mut proposer = proposer();
    let held = elect(&mut proposer, at(0));
    let failed = ballot_of(proposer.start(at(334), NO_JITTER));
    let renewal = ballot_of(proposer.start(at(434), NO_JITTER));
    let live = |ballot| {
        Some(Live {
            ballot,
            remaining: 600 * MS,
        })
    };
    let _ = proposer.handle(promise(renewal, 0, live(held), 1), at(440));
    let step = proposer.handle(promise(renewal, 1, live(failed), 1), at(440));
    assert_matches!(step.send, Some(Message::Accept(_)), "{step:?}");
}

#[test]
fn i4_votes_of_non_members_and_duplicates_do_not_count() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, 0));
    for from in [0, 0, 3, u32::MAX] {
        assert_eq!(
            proposer.handle(promise(ballot, from, None, 0), at(0)),
            Step::NONE
        );
    }
    assert!(
        proposer
            .handle(promise(ballot, 1, None, 0), at(0))
            .send
            .is_some()
    );
    assert_eq!(
        proposer.handle(promise(ballot, 2, None, 0), at(0)),
        Step::NONE,
        "late"
    );
    for from in [2, 2, 7] {
        assert_eq!(proposer.handle(accepted(ballot, from), at(0)), Step::NONE);
    }
    assert!(proposer.handle(accepted(ballot, 0), at(0)).event.is_some());
    assert_eq!(
        proposer.handle(accepted(ballot, 1), at(0)),
        Step::NONE,
        "late"
    );
}

#[test]
fn replies_to_other_attempts_are_ignored() {
    let mut proposer = proposer();
    let old = ballot_of(proposer.start(Moment::ORIGIN, 0));
    let ballot = ballot_of(proposer.start(at(1), 0));
    let other = Ballot {
        owner: OTHER,
        ..ballot
    };
    for invalid in [old, other] {
        for from in 0..3 {
            assert_eq!(
                proposer.handle(promise(invalid, from, None, 0), at(1)),
                Step::NONE
            );
            assert_eq!(proposer.handle(accepted(invalid, from), at(1)), Step::NONE);
            assert_eq!(
                proposer.handle(nack(invalid, from, 0, 0), at(1)),
                Step::NONE
            );
        }
    }
    deliver_promises(&mut proposer, ballot, None, 0, at(1));
}

#[test]
fn i6_rejection_raises_the_next_ballot_and_keeps_the_lease() {
    let mut proposer = proposer();
    elect(&mut proposer, at(0));
    let renewal = ballot_of(proposer.start(at(334), NO_JITTER));
    assert_eq!(proposer.handle(nack(renewal, 0, 9, 0), at(340)), Step::NONE);
    assert_eq!(
        proposer.handle(nack(renewal, 0, 9, 0), at(340)),
        Step::NONE,
        "twice"
    );
    assert_eq!(
        abandon_reason(proposer.handle(nack(renewal, 1, 20, 0), at(340))),
        Abandoned::Refused
    );
    assert!(proposer.grant(at(340)).is_some());
    assert_eq!(ballot_of(proposer.start(at(434), NO_JITTER)).counter, 21);

    let _ = proposer.handle(nack(renewal, 9, 99, 99), at(440));
    assert_eq!(proposer.counter, 21, "hints of non-members are ignored");
}

#[test]
fn promise_replaces_rejection_and_new_phase_resets_votes() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, 0));
    let other = Ballot {
        owner: OTHER,
        ..ballot
    };
    let live = Some(Live {
        ballot: other,
        remaining: MS,
    });
    assert_eq!(
        proposer.handle(promise(ballot, 0, live, 0), at(0)),
        Step::NONE
    );
    assert_eq!(
        proposer.handle(promise(ballot, 0, None, 0), at(2)),
        Step::NONE
    );
    assert_eq!(proposer.handle(nack(ballot, 2, 0, 0), at(2)), Step::NONE);
    let step = proposer.handle(promise(ballot, 1, None, 0), at(2));
    assert!(step.send.is_some(), "two of three acceptors agreed");
    assert_eq!(proposer.handle(nack(ballot, 0, 0, 0), at(3)), Step::NONE);
    let step = proposer.handle(nack(ballot, 1, 0, 0), at(3));
    assert_eq!(abandon_reason(step), Abandoned::Taken { by: OTHER });
}
