//! I7: elections with split votes.

use std::assert_matches;

use super::*;

fn sends_release(step: Step, ballot: Ballot) -> bool {
    step.send == Some(Message::Release(Release { ballot }))
}

/// The third acceptor is down, and the second one has promised a higher ballot.
#[test]
fn i7_candidate_without_majority_gives_up_on_higher_ballot() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(&mut proposer, ballot, None, 0, at(1));
    assert_eq!(proposer.handle(accepted(ballot, 0), at(2)), Step::NONE);
    assert_eq!(proposer.handle(nack(ballot, 1, 9, 0), at(2)), Step::NONE);

    assert_eq!(
        proposer.tick(at(99), NO_JITTER),
        Step::NONE,
        "an acceptor may still respond"
    );
    let step = proposer.tick(at(100), NO_JITTER);
    assert_eq!(abandon_reason(step), Abandoned::Refused);
    assert!(sends_release(step, ballot), "{step:?}");
}

#[test]
fn i7_higher_ballot_ends_an_attempt_in_the_prepare_phase() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    assert_eq!(
        proposer.handle(promise(ballot, 0, None, 0), at(2)),
        Step::NONE
    );
    assert_eq!(proposer.handle(nack(ballot, 1, 9, 0), at(2)), Step::NONE);
    let step = proposer.tick(at(100), NO_JITTER);
    assert_eq!(
        (abandon_reason(step), step.send),
        (Abandoned::Refused, None)
    );
}

#[test]
fn i7_rejection_by_a_non_member_is_ignored() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(&mut proposer, ballot, None, 0, at(1));
    let _ = proposer.handle(nack(ballot, 77, 9, 0), at(2));
    let step = proposer.tick(at(100), NO_JITTER);
    assert_matches!(step.send, Some(Message::Accept(_)), "{step:?}");
}

#[test]
fn i7_majority_before_the_resend_still_elects() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(&mut proposer, ballot, None, 0, at(1));
    let _ = proposer.handle(nack(ballot, 1, 9, 0), at(2));
    let _ = proposer.handle(accepted(ballot, 0), at(2));
    let step = proposer.handle(accepted(ballot, 2), at(99));
    assert_matches!(step.event, Some(Event::Elected(_)), "{step:?}");
}

/// The other candidate has given up, but one acceptor keeps its token. A new attempt with a higher
/// token is needed.
#[test]
fn i7_taken_token_ends_the_attempt_and_the_next_is_higher() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(&mut proposer, ballot, None, 6, at(1));
    let _ = proposer.handle(accepted(ballot, 0), at(2));
    let _ = proposer.handle(nack(ballot, 1, 0, 7), at(2));
    let step = proposer.tick(at(100), NO_JITTER);
    assert!(sends_release(step, ballot), "{step:?}");
    let ballot = ballot_of(proposer.start(at(101), NO_JITTER));
    assert_eq!(deliver_promises(&mut proposer, ballot, None, 6, at(102)), 8);
}

/// The acceptor has promised no higher ballot. Another lease blocks the attempt, and may be
/// released.
#[test]
fn i7_temporary_rejection_is_retried() {
    let mut proposer = proposer();
    let ballot = ballot_of(proposer.start(Moment::ORIGIN, NO_JITTER));
    deliver_promises(&mut proposer, ballot, None, 0, at(1));
    let _ = proposer.handle(nack(ballot, 1, 0, 0), at(2));
    let step = proposer.tick(at(100), NO_JITTER);
    assert_matches!(step.send, Some(Message::Accept(_)), "{step:?}");
    let step = proposer.handle(accepted(ballot, 1), at(101));
    assert_eq!(step, Step::NONE);
    let step = proposer.handle(accepted(ballot, 0), at(101));
    assert_matches!(step.event, Some(Event::Elected(_)), "{step:?}");
}

/// A leader that is outranked continues to send, because its lease keeps the other candidate out.
#[test]
fn i7_renewal_continues_despite_a_higher_ballot() {
    let mut proposer = proposer();
    elect(&mut proposer, at(1));
    let ballot = ballot_of(proposer.start(at(300), NO_JITTER));
    let _ = proposer.handle(nack(ballot, 1, 9, 0), at(302));
    let step = proposer.tick(at(400), NO_JITTER);
    assert_eq!(ballot_of(step), ballot);
}
