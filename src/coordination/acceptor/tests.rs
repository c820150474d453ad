//! Tests of the acceptor's decisions. The numbers refer to its invariants.

use std::assert_matches;
use std::time::Duration;

use super::*;
use crate::coordination::protocol::{Accept, Ballot, Message, Prepare, Release, Reply};
use crate::coordination::{
    AcceptorId, FencingToken, Incarnation, Moment, NodeId, Owner, Timing, TimingConfig, TokenRecord,
};

const MS: Duration = Duration::from_millis(1);
const ID: AcceptorId = AcceptorId(0);

fn at(ms: u32) -> Moment {
    Moment::from_origin(MS * ms)
}

fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).unwrap()
}

/// A ttl of 1 s for holders. The acceptor keeps a lease for 1001 ms and 1 ns.
fn timing() -> Timing {
    Timing::new(TimingConfig::default().ttl(1000 * MS).drift(0.0)).unwrap()
}

fn ballot(counter: u64, node: u32, incarnation: u128) -> Ballot {
    let owner = Owner {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
    };
    Ballot { counter, owner }
}

fn prepare(ballot: Ballot) -> Message {
    Message::Prepare(Prepare { ballot })
}

fn accept(ballot: Ballot, number: u64) -> Message {
    let (token, ttl) = (token(number), 1000 * MS);
    Message::Accept(Accept { ballot, token, ttl })
}

fn release(ballot: Ballot) -> Message {
    Message::Release(Release { ballot })
}

/// Returns the reply, and whether it needed a disk write.
fn ask(acceptor: &mut Acceptor, message: Message, now: Moment) -> Option<(Reply, bool)> {
    match acceptor.handle(message, now) {
        Answer::Silence => None,
        Answer::Reply(reply) => Some((reply, false)),
        Answer::Write(write) => Some((write.written(), true)),
    }
}

fn grants(acceptor: &mut Acceptor, ballot: Ballot, number: u64, now: Moment) -> bool {
    let reply = ask(acceptor, accept(ballot, number), now);
    matches!(reply, Some((Reply::Accepted(_), _)))
}

fn fresh() -> Acceptor {
    Acceptor::embedded(ID, &timing(), None)
}

#[test]
fn i1_higher_ballot_does_not_replace_an_active_lease() {
    let mut acceptor = fresh();
    assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
    for other in [ballot(9, 2, 2), ballot(9, 1, 3)] {
        let reply = ask(&mut acceptor, accept(other, 99), at(1001));
        let Some((Reply::Nack(nack), false)) = reply else {
            panic!("{reply:?}");
        };
        assert_eq!(nack.live.unwrap().ballot, ballot(1, 1, 1));
        assert_eq!(nack.high, Some(token(1)));
    }
    assert!(
        grants(&mut acceptor, ballot(9, 2, 2), 2, at(1002)),
        "the first lease has ended"
    );
}

#[test]
fn i1_owner_can_renew_its_lease() {
    let mut acceptor = fresh();
    assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
    let reply = ask(&mut acceptor, accept(ballot(2, 1, 1), 1), at(900));
    assert_matches!(
        reply,
        Some((Reply::Accepted(_), false)),
        "a renewal writes nothing"
    );
    assert!(!grants(&mut acceptor, ballot(3, 2, 2), 2, at(1900)));
    assert!(grants(&mut acceptor, ballot(3, 2, 2), 2, at(1902)));
}

#[test]
fn candidate_does_not_block_the_renewal_of_a_live_lease() {
    // The second candidate is a restart of the holder's node.
    for candidate in [ballot(9, 2, 2), ballot(9, 1, 3)] {
        let mut acceptor = fresh();
        assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
        let reply = ask(&mut acceptor, prepare(candidate), at(100));
        let Some((Reply::Promise(promise), false)) = reply else {
            panic!("{reply:?}");
        };
        assert_eq!(promise.live.unwrap().ballot, ballot(1, 1, 1));
        assert!(grants(&mut acceptor, ballot(2, 1, 1), 1, at(200)));
    }
}

#[test]
fn late_renewal_is_rejected_only_after_a_higher_ballot() {
    let renewal = ballot(2, 1, 1);
    let cases = [
        (ballot(9, 2, 2), at(400), false),
        (ballot(9, 2, 2), at(600), true),
        (ballot(1, 2, 2), at(600), false),
    ];
    for (candidate, now, is_rejected) in cases {
        let mut acceptor = fresh();
        assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
        ask(&mut acceptor, prepare(candidate), at(100));
        let mut is_nack = || {
            let reply = ask(&mut acceptor, prepare(renewal), now);
            matches!(reply, Some((Reply::Nack(_), _)))
        };
        assert_eq!([is_nack(), is_nack()], [false, is_rejected]);
        assert!(grants(&mut acceptor, renewal, 1, now));
    }
}

#[test]
fn candidate_is_forgotten_after_a_renewal_that_began_later() {
    let (renewal, next) = (ballot(2, 1, 1), ballot(3, 1, 1));
    let candidate = ballot(9, 2, 2);
    let cases = [
        ([candidate, renewal, renewal], false),
        ([renewal, candidate, renewal], true),
        ([candidate, renewal, candidate], true),
    ];
    for (ballots, is_rejected) in cases {
        let mut acceptor = fresh();
        assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
        for ballot in ballots {
            ask(&mut acceptor, prepare(ballot), at(100));
        }
        assert!(grants(&mut acceptor, renewal, 1, at(100)));
        let mut is_nack = || {
            let reply = ask(&mut acceptor, prepare(next), at(700));
            matches!(reply, Some((Reply::Nack(_), _)))
        };
        assert_eq!([is_nack(), is_nack()], [false, is_rejected], "{ballots:?}");
    }
}

#[test]
fn promise_to_holder_or_after_lease_rejects_lower_ballots() {
    for (promised, now) in [(ballot(9, 1, 1), at(100)), (ballot(9, 2, 2), at(1002))] {
        let mut acceptor = fresh();
        assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
        ask(&mut acceptor, prepare(promised), now);
        assert!(!grants(&mut acceptor, ballot(2, 1, 1), 1, now));
    }
}

#[test]
fn promise_rejects_only_lower_ballots() {
    let mut acceptor = fresh();
    let promised = ballot(5, 1, 1);
    let is_promise = |reply| matches!(reply, Some((Reply::Promise(_), false)));
    assert!(is_promise(ask(&mut acceptor, prepare(promised), at(0))));
    assert!(
        is_promise(ask(&mut acceptor, prepare(promised), at(0))),
        "twice"
    );
    for lower in [ballot(4, 9, 9), ballot(5, 0, 9), ballot(5, 1, 0)] {
        for message in [prepare(lower), accept(lower, 1)] {
            let reply = ask(&mut acceptor, message, at(0));
            let Some((Reply::Nack(nack), false)) = reply else {
                panic!("{reply:?}");
            };
            assert_eq!((nack.ballot, nack.promised), (lower, Some(promised)));
        }
    }
    assert!(
        grants(&mut acceptor, ballot(6, 2, 2), 1, at(0)),
        "an accept is also a promise"
    );
    assert!(!grants(&mut acceptor, promised, 9, at(2000)));
}

#[test]
fn promise_reports_active_lease_and_highest_token() {
    let mut acceptor = fresh();
    assert!(grants(&mut acceptor, ballot(1, 1, 1), 7, at(0)));
    for (now, live) in [(1, true), (1001, true), (1002, false)] {
        let reply = ask(&mut acceptor, prepare(ballot(2, 2, 2)), at(now));
        let Some((Reply::Promise(promise), false)) = reply else {
            panic!("{reply:?}");
        };
        assert_eq!(
            (promise.live.is_some(), promise.high),
            (live, Some(token(7)))
        );
        assert_eq!(promise.from, ID);
    }
}

#[test]
fn ttl_above_the_limit_is_rejected() {
    let mut acceptor = fresh();
    for (ttl, is_granted) in [
        (1000 * MS + Duration::from_nanos(1), false),
        (Duration::MAX, false),
        (1000 * MS, true),
        (Duration::ZERO, true),
    ] {
        let ballot = ballot(1, 1, 1);
        let message = Message::Accept(Accept {
            ballot,
            token: token(1),
            ttl,
        });
        let reply = ask(&mut acceptor, message, at(0));
        let granted = matches!(reply, Some((Reply::Accepted(_), _)));
        assert_eq!(granted, is_granted, "{ttl:?}");
    }
}

#[test]
fn i2_lower_or_foreign_equal_token_is_rejected() {
    let durable = |owner| {
        Some(TokenRecord {
            token: token(5),
            owner,
        })
    };
    let mine = ballot(1, 1, 1);
    for (number, owner, is_granted) in [
        (4, Some(mine.owner()), false),
        (5, Some(mine.owner()), true),
        (5, Some(ballot(1, 1, 2).owner()), false),
        (5, Some(ballot(1, 2, 1).owner()), false),
        (5, None, false),
        (6, None, true),
        (6, Some(ballot(1, 2, 2).owner()), true),
        (u64::MAX, None, true),
    ] {
        let mut acceptor = Acceptor::embedded(ID, &timing(), durable(owner));
        assert_eq!(
            grants(&mut acceptor, mine, number, at(0)),
            is_granted,
            "{number} {owner:?}"
        );
        assert!(acceptor.durable().unwrap().token >= token(5));
    }
}

#[test]
fn i3_failed_write_grants_nothing_and_stops_the_acceptor() {
    let mut acceptor = fresh();
    let Answer::Write(write) = acceptor.handle(accept(ballot(1, 1, 1), 1), at(0)) else {
        panic!("the first token needs a write");
    };
    let owner = Some(ballot(1, 1, 1).owner());
    assert_eq!(
        write.record(),
        TokenRecord {
            token: token(1),
            owner
        }
    );
    drop(write);
    assert!(acceptor.has_failed());
    for message in [
        prepare(ballot(2, 1, 1)),
        accept(ballot(2, 1, 1), 9),
        release(ballot(1, 1, 1)),
    ] {
        assert!(ask(&mut acceptor, message, at(9999)).is_none());
    }
    assert_eq!(acceptor.durable(), None);
}

#[test]
fn i5_messages_in_quarantine_are_ignored() {
    let durable = Some(TokenRecord {
        token: token(3),
        owner: None,
    });
    let mut acceptor = Acceptor::new(ID, &timing(), durable, at(50));
    for now in [0, 50, 1051] {
        assert!(ask(&mut acceptor, prepare(ballot(99, 9, 9)), at(now)).is_none());
        assert!(ask(&mut acceptor, accept(ballot(99, 9, 9), 99), at(now)).is_none());
        assert!(ask(&mut acceptor, release(ballot(99, 9, 9)), at(now)).is_none());
    }
    let reply = ask(&mut acceptor, prepare(ballot(1, 1, 1)), at(1052));
    let Some((Reply::Promise(promise), false)) = reply else {
        panic!("{reply:?}");
    };
    assert_eq!((promise.live, promise.high), (None, Some(token(3))));
}

#[test]
fn request_that_arrives_after_its_release_is_rejected() {
    let mut acceptor = fresh();
    let (gone, next) = (ballot(5, 1, 1), ballot(6, 1, 1));
    assert!(ask(&mut acceptor, release(gone), at(0)).is_none());
    assert!(!grants(&mut acceptor, gone, 1, at(0)));
    assert!(
        grants(&mut acceptor, ballot(5, 2, 1), 1, at(0)),
        "another owner"
    );
    assert!(ask(&mut acceptor, release(ballot(5, 2, 1)), at(0)).is_none());
    assert!(
        grants(&mut acceptor, next, 2, at(0)),
        "a later attempt of the same owner"
    );
}

#[test]
fn only_a_matching_release_ends_the_lease() {
    let mut acceptor = fresh();
    let held = ballot(5, 1, 1);
    assert!(grants(&mut acceptor, held, 1, at(0)));
    for other in [
        ballot(4, 1, 1),
        ballot(5, 1, 2),
        ballot(6, 1, 2),
        ballot(5, 2, 1),
        ballot(6, 2, 1),
    ] {
        assert!(ask(&mut acceptor, release(other), at(0)).is_none());
        assert!(
            !grants(&mut acceptor, ballot(9, 2, 2), 2, at(0)),
            "{other:?}"
        );
    }
    assert!(ask(&mut acceptor, release(held), at(0)).is_none());
    assert!(ask(&mut acceptor, release(held), at(0)).is_none(), "twice");
    assert!(
        !grants(&mut acceptor, ballot(4, 2, 2), 2, at(0)),
        "the promise remains"
    );
    assert!(
        !grants(&mut acceptor, ballot(9, 2, 2), 1, at(0)),
        "the token remains"
    );
    assert!(grants(&mut acceptor, ballot(9, 2, 2), 2, at(0)));
    assert!(ask(&mut acceptor, release(ballot(10, 2, 2)), at(0)).is_none());
    assert!(grants(&mut acceptor, ballot(11, 1, 1), 3, at(0)));
}

#[test]
fn largest_moment_and_numbers_do_not_overflow() {
    let end = Moment::from_origin(Duration::MAX);
    let mut acceptor = fresh();
    assert!(grants(
        &mut acceptor,
        ballot(u64::MAX, u32::MAX, u128::MAX),
        u64::MAX,
        end
    ));
    let _ = ask(&mut acceptor, prepare(ballot(0, 0, 0)), end);
}

#[test]
fn lease_blocks_others_exactly_until_its_end() {
    let end = at(0).after(timing().held());
    let mut acceptor = fresh();
    assert!(grants(&mut acceptor, ballot(1, 1, 1), 1, at(0)));
    let before = end.before(Duration::from_nanos(1));
    assert!(!grants(&mut acceptor, ballot(2, 2, 2), 2, before));
    assert!(grants(&mut acceptor, ballot(2, 2, 2), 2, end));
}

#[test]
fn i6_state_is_unchanged_if_a_needed_write_is_not_allowed() {
    let mut acceptor = Acceptor::embedded(ID, &timing(), None);
    let (one, other) = (ballot(1, 1, 1), ballot(2, 2, 2));
    let free = |promised| LeaseStatus::Free { promised };
    assert_eq!(acceptor.lease_status(at(0)), free(None));
    assert!(
        acceptor
            .handle_without_write(accept(one, 1), at(0))
            .is_none()
    );
    assert!(!acceptor.has_failed());
    assert_eq!(acceptor.lease_status(at(0)), free(None));
    assert!(grants(&mut acceptor, one, 1, at(0)));
    // These messages need no write: the same token again, and requests that are rejected.
    for message in [accept(one, 1), accept(other, 9), prepare(other)] {
        let answer = acceptor.handle_without_write(message, at(0));
        assert_matches!(answer, Some(Answer::Reply(_)));
    }
    let held = timing().held();
    let remaining = held.saturating_sub(400 * MS);
    assert_eq!(
        acceptor.lease_status(at(400)),
        LeaseStatus::Held { remaining }
    );
    let end = at(0).after(held);
    assert_eq!(acceptor.lease_status(end), free(Some(one)));
    let silent = acceptor.handle_without_write(release(one), at(400));
    assert_matches!(silent, Some(Answer::Silence));
    assert_eq!(acceptor.lease_status(at(400)), free(Some(one)));
}

#[test]
fn i5_lease_status_is_unknown_in_quarantine_and_after_failure() {
    let mut acceptor = Acceptor::new(ID, &timing(), None, at(0));
    let end = at(0).after(timing().quarantine());
    let before = end.before(Duration::from_nanos(1));
    assert_eq!(acceptor.lease_status(before), LeaseStatus::Unknown);
    let free = LeaseStatus::Free { promised: None };
    assert_eq!(acceptor.lease_status(end), free);
    drop(acceptor.handle(accept(ballot(1, 1, 1), 1), end));
    assert!(acceptor.has_failed());
    assert_eq!(acceptor.lease_status(end), LeaseStatus::Unknown);
}
