//! The layer is turned off and on while it is in use.

use mainstay::coordination::{FencingToken, LeaderConfig, NodeId, Term, TokioClock};
use mainstay::test_util::Act;
use test_support::Message;
use tower::ServiceExt;

use super::fixtures::{LEADERSHIP_LOST, NOT_LEADER, fixture, rejection_details, with};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn follower_forwards_calls_while_layer_is_off() {
    let off = LeaderConfig::default().enabled(false);
    let fixture = with(TokioClock::new(), off);
    fixture.call().await.unwrap();
    fixture.seat.follow(Some(NodeId(7)));
    fixture.call().await.unwrap();
    let handle = fixture.layer.handle();
    handle.reconfigure(LeaderConfig::default()).unwrap();
    fixture.seat.follow(None);
    assert_eq!(rejection_details(fixture.call().await), NOT_LEADER);
    assert_eq!(fixture.watch.calls(), 2);
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn requests_have_no_token_while_layer_is_off() {
    let off = LeaderConfig::default().enabled(false);
    let fixture = with(TokioClock::new(), off);
    fixture.seat.lead(token(3));
    let spoofed = Message::default()
        .with("fencing-token", "18446744073709551615")
        .with("other", "stays");
    fixture.service.clone().oneshot(spoofed).await.unwrap();
    let seen = fixture.seen.lock().unwrap().pop().unwrap();
    assert_eq!(seen.values("fencing-token"), [""; 0]);
    assert_eq!(seen.values("other"), ["stays"]);
    assert!(seen.attached::<FencingToken>().is_none());
    assert!(seen.attached::<Term>().is_none());
}

#[tokio::test(start_paused = true)]
async fn calls_keep_the_rule_with_which_they_began() {
    let fixture = fixture();
    let handle = fixture.layer.handle();
    fixture.watch.play([Act::hang(), Act::hang()]);
    fixture.seat.lead(token(1));
    let mut bound = Box::pin(fixture.begin());
    assert!(futures::poll!(&mut bound).is_pending());
    handle
        .reconfigure(LeaderConfig::default().enabled(false))
        .unwrap();
    let mut unbound = Box::pin(fixture.begin());
    assert!(futures::poll!(&mut unbound).is_pending());
    handle.reconfigure(LeaderConfig::default()).unwrap();

    fixture.seat.follow(None);
    assert_eq!(rejection_details(bound.await), LEADERSHIP_LOST);
    assert!(futures::poll!(&mut unbound).is_pending());
    drop(unbound);
    fixture.assert_nothing_leaked();
}
