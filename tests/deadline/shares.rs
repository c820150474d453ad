//! Requests that have no time left when they arrive.

use mainstay::deadline::{DeadlineServerConfig, Expired};
use mainstay::test_util::Act;
use mainstay::{Deadline, Executed, Kind, Ratio};
use test_support::{Message, SECOND, rejection};
use tokio::time::{Instant, advance};
use tower::Layer;

use crate::fixtures::{call, grpc, millis, recording_probe, server};

fn observed() -> DeadlineServerConfig {
    DeadlineServerConfig::default().expired(Expired::Observe)
}

fn share(percent: u8) -> DeadlineServerConfig {
    DeadlineServerConfig::default().refusals_max(Ratio::percent(percent).unwrap())
}

#[tokio::test(start_paused = true)]
async fn admitted_expired_request_is_treated_as_without_a_time() {
    for config in [observed(), share(0)] {
        let (inner, watch, log) = recording_probe();
        watch.otherwise(Act::answer().after(SECOND));
        let service = server(config.clone()).layer(inner.clone());
        let late = millis(0).with("grpc-timeout", "9S").with("other", "kept");
        assert!(
            call(&service, late.clone()).await.is_ok(),
            "the call completes"
        );
        let seen = log.last();
        assert_eq!((seen.message.deadline(), seen.current), (None, None));
        assert_eq!(seen.message.fields(), [("other", "kept")]);

        let bounded = server(config.default_time(SECOND / 2).max(9 * SECOND)).layer(inner);
        let rejection = rejection(call(&bounded, late).await);
        assert_eq!(rejection.executed(), Executed::Unknown);
        assert_eq!(rejection.limit_and_elapsed().unwrap().0, SECOND / 2);
    }
}

#[tokio::test(start_paused = true)]
async fn admitted_expired_request_keeps_its_existing_deadline() {
    let (inner, _, log) = recording_probe();
    let service = server(observed()).layer(inner);
    let before = Deadline::within(SECOND);
    call(&service, millis(0).holding(before)).await.unwrap();
    assert_eq!(log.last().current, Some(before));
    assert_eq!(log.last().message.deadline(), Some(before));
}

#[tokio::test(start_paused = true)]
async fn passed_existing_deadline_rejects_in_every_mode() {
    let passed = Deadline::at(Instant::now());
    for config in [observed(), share(0), share(50)] {
        let (inner, watch, _) = recording_probe();
        let service = server(config).layer(inner);
        for message in [Message::default(), millis(0), millis(9000)] {
            let inherited = rejection(call(&service, message.clone().holding(passed)).await);
            assert_eq!(inherited.executed(), Executed::No);
            let around = rejection(passed.scope(call(&service, message)).await);
            assert_eq!(around.kind(), Kind::DeadlineExceeded);
        }
        assert_eq!(watch.calls(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn rejections_stay_within_the_share_of_arrivals() {
    let (inner, watch, _) = recording_probe();
    let layer = server(share(20));
    let services = [layer.layer(inner.clone()), layer.layer(inner)];
    let mut rejected = 0;
    for turn in 0..100 {
        let result = call(&services[turn % 2], grpc("0S")).await;
        rejected += u32::from(result.is_err());
        assert!(
            rejected * 5 <= u32::try_from(turn).unwrap() + 1,
            "turn {turn}"
        );
    }
    assert_eq!((rejected, watch.calls()), (20, 80));
}

#[tokio::test(start_paused = true)]
async fn requests_in_time_allow_rejections_for_ten_seconds() {
    let (inner, _, _) = recording_probe();
    let service = server(share(50)).layer(inner);
    for message in [millis(100), Message::default(), millis("x")] {
        assert!(call(&service, message).await.is_ok());
    }
    advance(9 * SECOND).await;
    for is_rejected in [true, true, true, false] {
        assert_eq!(call(&service, millis(0)).await.is_err(), is_rejected);
    }
    assert!(call(&service, Message::default()).await.is_ok());
    advance(SECOND).await;
    for is_rejected in [false, true] {
        assert_eq!(
            call(&service, millis(0)).await.is_err(),
            is_rejected,
            "in a new window"
        );
    }
}

/// Such requests are always rejected, and their rejections do not use up the share.
#[tokio::test(start_paused = true)]
async fn passed_existing_deadline_counts_as_an_arrival() {
    let (inner, _, _) = recording_probe();
    let service = server(share(50)).layer(inner);
    let passed = Deadline::at(Instant::now());
    for (message, is_rejected) in [
        (millis(0), false),
        (Message::default().holding(passed), true),
        (millis(0), true),
        (millis(0), true),
        (millis(0), false),
    ] {
        let result = call(&service, message.clone()).await;
        assert_eq!(result.is_err(), is_rejected, "{message:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn mode_can_be_changed_at_runtime() {
    let (inner, _, _) = recording_probe();
    let layer = server(observed());
    let (service, handle) = (layer.layer(inner), layer.handle());
    for (config, is_rejected) in [
        (observed(), false),
        (DeadlineServerConfig::default(), true),
        (share(0), false),
        (share(100), true),
        (share(1), false),
        (observed().refusals_max(Ratio::ONE), false),
    ] {
        handle.reconfigure(config.clone()).unwrap();
        assert_eq!(handle.config(), config);
        assert_eq!(
            call(&service, millis(0)).await.is_err(),
            is_rejected,
            "{config:?}"
        );
    }
}
