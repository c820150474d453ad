//! Calls whose term ends while they run.

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use mainstay::coordination::{LeaderConfig, LeaderLayer, ManualClock, ManualSeat, NodeId};
use mainstay::test_util::{Act, CountingWaker, Cut, drop_at_every_poll};
use mainstay::{Error, Executed, Kind, error};
use test_support::{MS, Message};
use tokio::time::{Instant, advance, sleep};
use tower::{Layer, Service, ServiceExt, service_fn};

use super::fixtures::{
    LEADERSHIP_LOST, NOT_LEADER, fixture, rejection_details, timing, with_manual_clock,
};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn call_is_dropped_at_soft_deadline_before_caller_is_notified() {
    let fixture = fixture();
    fixture.watch.otherwise(Act::hang());
    let start = Instant::now();
    fixture.seat.lead(token(1));
    let response = fixture.call().await;
    assert_eq!(fixture.watch.alive().futures(), 0);
    assert_eq!(rejection_details(response), LEADERSHIP_LOST);
    assert!(start.elapsed() >= 900 * MS, "{:?}", start.elapsed());
    assert!(
        start.elapsed() < 1000 * MS,
        "the call must end before the lease"
    );
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn call_continues_across_renewals() {
    let fixture = fixture();
    fixture.watch.otherwise(Act::answer().after(2500 * MS));
    fixture.seat.lead(token(1));
    let mut call = pin!(fixture.call());
    for _ in 0..3 {
        assert!(futures::poll!(call.as_mut()).is_pending());
        advance(800 * MS).await;
        assert!(fixture.seat.renew());
    }
    call.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn manual_seat_does_not_renew_an_expired_term() {
    for (millis, is_renewed) in [(899, true), (900, false), (1000, false), (60_000, false)] {
        let seat = fixture().seat;
        let term = seat.lead(token(1));
        advance(millis * MS).await;
        assert_eq!(seat.renew(), is_renewed, "after {millis} ms");
        assert_eq!(term.is_valid(), is_renewed, "after {millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn given_up_term_ends_call_at_once_and_names_next_leader() {
    let fixture = fixture();
    fixture.watch.otherwise(Act::hang());
    fixture.seat.lead(token(1));
    let mut call = pin!(fixture.call());
    let waker = CountingWaker::new();
    assert!(waker.poll_once(call.as_mut()).is_pending());
    fixture.seat.follow(Some(NodeId(2)));
    assert_eq!(waker.wakes(), 1);
    let response = call.now_or_never().expect("at once");
    let expected = (Kind::LeadershipLost, Executed::Unknown, Some(NodeId(2)));
    assert_eq!(rejection_details(response), expected);
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn call_does_not_continue_in_next_term() {
    let fixture = fixture();
    fixture.watch.otherwise(Act::hang());
    fixture.seat.lead(token(1));
    let mut call = pin!(fixture.call());
    assert!(futures::poll!(call.as_mut()).is_pending());
    fixture.seat.lead(token(2));
    assert_eq!(rejection_details(call.await), LEADERSHIP_LOST);
    fixture.watch.otherwise(Act::answer());
    fixture.call().await.unwrap();
    assert_eq!(fixture.seen.lock().unwrap()[1].attached(), Some(&token(2)));
}

#[tokio::test(start_paused = true)]
async fn call_is_not_polled_after_clock_jumped_past_its_term() {
    let clock = ManualClock::default();
    let fixture = with_manual_clock(&clock);
    fixture.watch.otherwise(Act::answer().when_released());
    fixture.seat.lead(token(1));
    let mut call = pin!(fixture.call());
    assert!(futures::poll!(call.as_mut()).is_pending());
    // The machine was suspended: no timer has advanced, and the response is ready.
    clock.advance(3600 * 1000 * MS);
    fixture.watch.release();
    assert_eq!(
        rejection_details(call.now_or_never().expect("at once")),
        LEADERSHIP_LOST
    );
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn unpolled_call_of_ended_term_may_have_run() {
    let fixture = fixture();
    fixture.seat.lead(token(1));
    let call = fixture.begin();
    fixture.seat.follow(None);
    assert_eq!(rejection_details(call.await), LEADERSHIP_LOST);
    assert_eq!(fixture.watch.calls(), 1);
    fixture.assert_nothing_leaked();
}

/// The last poll of the handler lasts beyond the end of the term, as if the process were suspended.
#[tokio::test(start_paused = true)]
async fn response_after_end_of_term_is_rejected() {
    let clock = ManualClock::default();
    let seat = ManualSeat::new(timing(), clock.clone());
    let layer = LeaderLayer::new("orders", seat.clone(), LeaderConfig::default()).unwrap();
    let mut service = layer.layer(error::layer().layer(service_fn(|request: Message| {
        let clock = clock.clone();
        async move {
            clock.advance(900 * MS);
            if request.values("fails").is_empty() {
                Ok("data that may be stale")
            } else {
                Err("it failed")
            }
        }
    })));
    seat.lead(token(1));
    let response = service
        .ready()
        .await
        .unwrap()
        .call(Message::default())
        .await;
    let expected = (Kind::LeadershipLost, Executed::Yes, None);
    assert_eq!(rejection_details(response), expected);

    seat.lead(token(2));
    let fails = Message::default().with("fails", "");
    let response = service.ready().await.unwrap().call(fails).await;
    assert_matches!(
        response,
        Err(Error::Inner("it failed")),
        "an error contains no stale data: {response:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn call_dropped_at_any_poll_releases_everything() {
    for (act, ends) in [
        (Act::answer().after(50 * MS), 900 * MS),
        (Act::answer().after(950 * MS), 900 * MS),
        (Act::hang(), 900 * MS),
        (Act::hang(), Duration::ZERO),
        (Act::fail().after(950 * MS), 20 * MS),
        (Act::answer().after_polls(3), Duration::ZERO),
    ] {
        let fixture = fixture();
        fixture.watch.otherwise(act);
        let new_call = || {
            let term = fixture.seat.lead(token(1));
            let seat = fixture.seat.clone();
            let ended = async move {
                sleep(ends).await;
                if ends < 900 * MS {
                    seat.follow(None);
                }
                term.lost().await;
            };
            let call = fixture.call();
            async move { futures::join!(call, ended).0 }
        };
        let check = |cut: Cut| {
            let alive = fixture.watch.alive();
            let left = (alive.requests(), alive.futures(), alive.readied());
            assert_eq!(left, (0, 0, 0), "{act:?} {cut:?}");
        };
        drop_at_every_poll(new_call, check).await;
        fixture.seat.follow(None);
        assert_eq!(rejection_details(fixture.call().await), NOT_LEADER);
    }
}
