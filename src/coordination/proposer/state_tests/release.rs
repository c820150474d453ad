//! Tests of releases.

use super::*;

#[test]
fn i5_resigned_lease_is_gone_despite_late_replies() {
    let mut proposer = proposer();
    assert_eq!(proposer.resign(), Step::NONE);
    let held = elect(&mut proposer, at(0));
    let renewal = ballot_of(proposer.start(at(334), NO_JITTER));
    deliver_promises(&mut proposer, renewal, None, 0, at(340));
    let _ = proposer.handle(accepted(renewal, 0), at(340));
    let step = proposer.resign();
    assert!(
        renewal > held,
        "some acceptors may have granted the renewal"
    );
    let release = Message::Release(Release { ballot: renewal });
    assert_eq!(step.send, Some(release));
    assert_eq!(step.event, Some(Event::Resigned(token(1))));
    assert_eq!(proposer.handle(accepted(renewal, 1), at(340)), Step::NONE);
    assert_eq!((proposer.held_until(), proposer.wakes()), (None, None));
}

#[test]
fn i5_release_covers_partly_granted_renewals() {
    let mut holder = proposer();
    let held = elect(&mut holder, at(0));
    let renewal = ballot_of(holder.start(at(334), NO_JITTER));
    deliver_promises(&mut holder, renewal, None, 0, at(340));
    let _ = holder.handle(accepted(renewal, 0), at(340));
    let _ = holder.handle(nack(renewal, 1, 1, 0), at(340));
    let _ = holder.handle(nack(renewal, 2, 1, 0), at(340));
    let Some(Message::Release(Release { ballot })) = holder.resign().send else {
        panic!("nothing is released");
    };
    assert!(held < renewal && ballot >= renewal && ballot.owner() == holder.owner());
    let next = ballot_of(holder.start(at(350), NO_JITTER));
    assert!(next > ballot, "the release does not cover later attempts");
}

#[test]
fn i5_failed_attempt_is_released_unless_a_lease_is_held() {
    let mut one = proposer();
    let ballot = ballot_of(one.start(Moment::ORIGIN, 0));
    deliver_promises(&mut one, ballot, None, 0, at(0));
    let release = Message::Release(Release { ballot });
    let step = one.clone().resign();
    assert_eq!((step.send, step.event), (Some(release), None));
    let step = one.tick(at(1000), 0);
    assert_eq!(
        (step.send, abandon_reason(step)),
        (Some(release), Abandoned::TimedOut)
    );

    let mut preparing = proposer();
    let _ = preparing.start(Moment::ORIGIN, 0);
    assert_eq!(
        preparing.tick(at(1000), 0).send,
        None,
        "nothing was granted"
    );

    let mut holder = proposer();
    elect(&mut holder, at(0));
    let renewal = ballot_of(holder.start(at(334), NO_JITTER));
    deliver_promises(&mut holder, renewal, None, 0, at(340));
    let _ = holder.handle(accepted(renewal, 0), at(340));
    let _ = holder.handle(nack(renewal, 1, 9, 0), at(340));
    let step = holder.handle(nack(renewal, 2, 9, 0), at(340));
    assert_eq!(
        (step.send, abandon_reason(step)),
        (None, Abandoned::Refused)
    );
}
