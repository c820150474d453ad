//! Admission: which calls are forwarded, and what the request carries.

use std::assert_matches;

use futures::FutureExt;
use mainstay::coordination::{LeaderConfig, LeaderLayer, ManualClock, ManualSeat, NodeId, Term};
use mainstay::{Executed, Kind};
use test_support::{MS, Message, NS, rejection};
use tower::{Layer, Service, ServiceExt};

use super::fixtures::{NOT_LEADER, fixture, rejection_details, timing, with, with_manual_clock};
use crate::fixtures::token;

#[tokio::test(start_paused = true)]
async fn follower_rejects_at_once_and_names_leader() {
    let fixture = fixture();
    let response = fixture.call().now_or_never().expect("at once");
    assert_eq!(
        rejection_details(response),
        NOT_LEADER,
        "the leader is not known yet"
    );
    fixture.seat.follow(Some(NodeId(7)));
    let response = fixture.call().now_or_never().expect("at once");
    assert_eq!(
        rejection_details(response),
        (Kind::NotLeader, Executed::No, Some(NodeId(7)))
    );
    assert_eq!(
        (fixture.watch.calls(), fixture.seen.lock().unwrap().len()),
        (0, 0)
    );
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn leader_forwards_calls_with_current_token() {
    let fixture = fixture();
    for number in [1, 9, 10, u64::MAX] {
        let term = fixture.seat.lead(token(number));
        fixture.call().await.unwrap();
        let seen = fixture.seen.lock().unwrap().pop().unwrap();
        assert_eq!(seen.values("fencing-token"), [number.to_string()]);
        assert_eq!(seen.attached(), Some(&token(number)));
        let attached: &Term = seen.attached().expect("the term is attached");
        assert_eq!(attached.token(), term.token());
        assert!(attached.is_valid());
        fixture.seat.follow(None);
        assert!(
            !attached.is_valid(),
            "the attached term is the term of the seat"
        );
    }
    fixture.assert_nothing_leaked();
}

#[tokio::test(start_paused = true)]
async fn token_sent_by_client_is_replaced() {
    let fixture = fixture();
    fixture.seat.lead(token(3));
    let spoofed = Message::default()
        .holding(token(99))
        .with("fencing-token", "18446744073709551615")
        .with("other", "stays")
        .with("fencing-token", "nonsense");
    fixture.service.clone().oneshot(spoofed).await.unwrap();
    let seen = fixture.seen.lock().unwrap().pop().unwrap();
    assert_eq!(seen.values("fencing-token"), ["3"]);
    assert_eq!(seen.values("other"), ["stays"]);
    assert_eq!(seen.attached(), Some(&token(3)));
}

#[tokio::test(start_paused = true)]
async fn expired_term_rejects_before_driver_reports_it() {
    let clock = ManualClock::default();
    let fixture = with_manual_clock(&clock);
    fixture.seat.lead(token(1));
    clock.advance(NS * 899_999_999);
    fixture.call().await.unwrap();
    clock.advance(NS);
    assert_eq!(rejection_details(fixture.call().await), NOT_LEADER);
    assert_eq!(fixture.watch.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn call_is_rejected_below_min_remaining() {
    // In nanoseconds. A new lease is usable for 900 000 000.
    for (least, left, is_admitted) in [
        (0, 1, true),
        (0, 0, false),
        (50_000_000, 50_000_000, true),
        (50_000_000, 49_999_999, false),
        (899_999_999, 900_000_000, true),
        (899_999_999, 899_999_999, true),
        (899_999_999, 899_999_998, false),
    ] {
        let clock = ManualClock::default();
        let config = LeaderConfig::default().min_remaining(NS * least);
        let fixture = with(clock.clone(), config);
        fixture.seat.lead(token(1));
        clock.advance(NS * (900_000_000 - left));
        let response = fixture.call().await;
        assert_eq!(response.is_ok(), is_admitted, "{least:?} {left:?}");
        if !is_admitted {
            assert_eq!(rejection_details(response), NOT_LEADER);
        }
        assert!(fixture.seat.renew() || left == 0);
        assert_eq!(fixture.call().await.is_ok(), left > 0, "renewed");
    }
}

#[tokio::test(start_paused = true)]
async fn settings_are_validated_at_build_and_reconfigure() {
    let seat = ManualSeat::new(timing(), ManualClock::default());
    let too_much = LeaderConfig::default().min_remaining(900 * MS);
    let error = LeaderLayer::new("orders", seat, too_much.clone()).unwrap_err();
    assert_eq!(error.field(), "min_remaining");

    let clock = ManualClock::default();
    let fixture = with_manual_clock(&clock);
    let handle = fixture.layer.handle();
    fixture.seat.lead(token(1));
    clock.advance(800 * MS);
    fixture.call().await.unwrap();
    let more = LeaderConfig::default().min_remaining(101 * MS);
    handle.reconfigure(more.clone()).unwrap();
    assert_eq!(rejection_details(fixture.call().await), NOT_LEADER);
    assert!(handle.reconfigure(too_much).is_err());
    assert_eq!(handle.config(), more, "the old settings stay in force");
}

#[tokio::test(start_paused = true)]
async fn rejection_has_no_retry_after() {
    let rejection = rejection(fixture().call().await);
    assert_eq!(
        (rejection.retry_after(), rejection.limit_and_elapsed()),
        (None, None)
    );
    assert_eq!(rejection.to_string(), "orders: this node is not the leader");
}

#[tokio::test(start_paused = true)]
async fn inner_call_and_readiness_errors_pass_through() {
    use mainstay::Error;
    use mainstay::test_util::{Act, Readiness};

    let fixture = fixture();
    fixture.seat.lead(token(1));
    fixture.watch.play([Act::fail()]);
    assert_matches!(fixture.call().await, Err(Error::Inner(_)));
    fixture.watch.readiness(Readiness::Fail);
    let mut service = fixture.service.clone();
    for _ in 0..2 {
        // Each call uses a fresh instance, because an instance that failed is not polled again.
        let response = service.call(fixture.request()).await;
        assert_matches!(response, Err(Error::Inner(_)));
    }
    fixture.assert_nothing_leaked();
}

#[test]
fn inner_service_is_accessible() {
    let seat = ManualSeat::new(timing(), ManualClock::default());
    let layer = LeaderLayer::new("orders", seat, LeaderConfig::default()).unwrap();
    let mut service = layer.layer(1);
    *service.get_mut() += 1;
    assert_eq!((*service.get_ref(), service.into_inner()), (2, 2));
}

#[test]
fn settings_round_trip_with_defaults_and_reject_unknown_fields() {
    let config = LeaderConfig::default().min_remaining(50 * MS);
    let file = serde_json::to_string(&config).unwrap();
    assert_eq!(file, r#"{"min_remaining":"50ms","enabled":true}"#);
    let read = serde_json::from_str::<LeaderConfig>;
    assert_eq!(read(&file).unwrap(), config);
    let released = r#"{"min_remaining":{"secs":0,"nanos":50000000}}"#;
    assert_eq!(read(released).unwrap(), config);
    assert_eq!(read("{}").unwrap(), LeaderConfig::default());
    assert!(read(r#"{"min_left": 1}"#).is_err());
}
