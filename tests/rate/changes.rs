//! Changes of the limits while keys have used units.

use mainstay::rate::{Rate, RateConfig, RateKey, Remaining};
use mainstay::stack::Registry;
use serde_json::json;
use test_support::SECOND;
use tokio::time::advance;
use tower::ServiceExt as _;

use crate::{Order, layer, order, pass, service};

/// Uses `used` units of `old`, and returns the calls that pass at once under `new`.
async fn left_after(old: &[Rate], used: u32, new: &[Rate]) -> u32 {
    let config = |limits: &[Rate]| RateConfig::default().limits(limits);
    let layer = layer(config(old));
    let service = service(&layer);
    let first = Order {
        tenant: 1,
        cost: used,
    };
    service.clone().oneshot(first).await.unwrap();
    layer.handle().reconfigure(config(new)).unwrap();
    let shown = layer.handle().remaining(Some(RateKey::of(&1_u64)));
    let passed = pass(&service, order(1)).await;
    assert_eq!(shown.iter().map(Remaining::units).min(), Some(passed));
    passed
}

#[tokio::test(start_paused = true)]
async fn used_units_stay_used() {
    let (second, day) = (Rate::per_second(500), Rate::per_day(100));
    assert_eq!(left_after(&[day], 100, &[second, day]).await, 0);
    assert_eq!(left_after(&[second, day], 100, &[day]).await, 0);
    assert_eq!(left_after(&[second, day], 70, &[day, second]).await, 30);
    assert_eq!(left_after(&[day], 70, &[Rate::per_day(80)]).await, 10);
    assert_eq!(left_after(&[day], 70, &[Rate::per_day(50)]).await, 0);
    let two_days = Rate::new(150, 48 * 3600 * SECOND);
    assert_eq!(left_after(&[day], 100, &[two_days]).await, 50);
}

#[tokio::test(start_paused = true)]
async fn higher_limit_rejects_no_call() {
    let hour = Rate::per_hour;
    let (old, new) = (hour(100).burst(20), hour(1_000).burst(20));
    assert_eq!(left_after(&[old], 3, &[new]).await, 17);
    assert_eq!(left_after(&[hour(100)], 100, &[hour(150)]).await, 50);
    assert_eq!(left_after(&[hour(100)], 60, &[new]).await, 20);
    assert_eq!(
        left_after(&[hour(100)], 95, &[Rate::per_second(10)]).await,
        5
    );
}

#[tokio::test(start_paused = true)]
async fn units_come_back_at_the_new_rate_from_the_change() {
    let layer = layer(Rate::per_minute(60));
    let (handle, service) = (layer.handle(), service(&layer));
    assert_eq!(pass(&service, order(1)).await, 60);
    advance(5 * SECOND).await;
    let faster = RateConfig::from(Rate::per_minute(600).burst(60));
    handle.reconfigure(faster.clone()).unwrap();
    advance(SECOND).await;
    handle.reconfigure(faster.keys(5)).unwrap();
    advance(SECOND).await;
    assert_eq!(pass(&service, order(1)).await, 5 + 20);
}

#[tokio::test(start_paused = true)]
async fn lowered_limit_that_is_restored_frees_no_rejected_key() {
    let layer = layer(Rate::per_day(100));
    let (handle, service) = (layer.handle(), service(&layer));
    assert_eq!(pass(&service, order(1)).await, 100);
    for count in [10, 100] {
        handle.reconfigure(Rate::per_day(count)).unwrap();
        assert_eq!(pass(&service, order(1)).await, 0);
    }
}

#[test]
fn file_has_rates_as_people_type_them() {
    let (registry, layer) = (Registry::new(), layer(Rate::per_day(1)));
    registry.add("desk", [layer.handle().into()]);
    let apply = |limits| registry.apply(json!({ "desk": { "rate": { "limits": limits } } }));
    let (second, minute) = (Rate::per_second(10), Rate::per_minute(100));
    for (limits, config) in [
        (json!("100/min"), RateConfig::from(minute)),
        (json!({ "count": 10, "period": "1s" }), second.into()),
        (
            json!(["10 per 1s", "100 per minute"]),
            [second, minute].into(),
        ),
    ] {
        apply(limits).unwrap();
        assert_eq!(layer.handle().config(), config);
    }
    for limits in [
        json!(100),
        json!([100]),
        json!("off"),
        json!(["10/s", "0/min"]),
    ] {
        let message = apply(limits).unwrap_err().to_string();
        let shows_a_form = message.contains(r#"must be a rate such as "100/min""#);
        assert!(
            message.contains("desk.rate.limits") && shows_a_form,
            "{message}"
        );
    }
}
