//! Limits of each key, and the bound on their number.

use std::assert_matches;

use mainstay::rate::{Rate, RateConfig, RateKey, RateLayer};
use test_support::{Events, MS, Metrics, SECOND};
use tokio::time::advance;
use tower::ServiceExt as _;

use crate::{Order, OrderCost, cost, layer, order, pass, service};

#[tokio::test(start_paused = true)]
async fn each_key_has_limits_of_its_own() {
    let service = service(&layer(Rate::per_second(5)));
    for tenant in 0..100 {
        assert_eq!(pass(&service, order(tenant)).await, 5);
    }
}

#[tokio::test(start_paused = true)]
async fn flood_of_keys_resets_no_limit_and_takes_no_memory() {
    let metrics = Metrics::of("rate", "desk");
    let config = RateConfig::from(Rate::per_minute(3)).keys(10);
    let layer = metrics.record(|| layer(config));
    let (handle, service) = (layer.handle(), service(&layer));
    for tenant in 1..=10 {
        assert_eq!(pass(&service, order(tenant)).await, 3);
    }
    let mut passed = 0;
    for tenant in 1_000..2_000 {
        passed += pass(&service, order(tenant)).await;
    }
    assert_eq!(passed, 3_000, "each new key has its own limit");
    assert_eq!(handle.keys(), 10);
    let overflow = metrics.value("mainstay_keys_without_room_total", None);
    assert_eq!(overflow.to_bits(), 4_000_f64.to_bits());
    for tenant in 1..=10 {
        assert_eq!(
            pass(&service, order(tenant)).await,
            0,
            "known keys keep their state"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn key_is_evictable_as_soon_as_its_limits_have_refilled() {
    let metrics = Metrics::of("rate", "desk");
    let layer = metrics.record(|| layer(RateConfig::from(Rate::per_second(10)).keys(1)));
    let service = service(&layer);
    assert_eq!(pass(&service, order(1)).await, 10);
    let overflow = || metrics.value("mainstay_keys_without_room_total", None);
    let free = |tenant| service.clone().oneshot(Order { tenant, cost: 0 });
    advance(999 * MS).await;
    free(2).await.unwrap();
    assert_eq!(overflow().to_bits(), 1_f64.to_bits());
    advance(MS).await;
    assert_eq!(pass(&service, order(3)).await, 10);
    assert_eq!(overflow().to_bits(), 1_f64.to_bits());
    assert_eq!(layer.handle().keys(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_capacity_for_keys_all_of_them_share_the_limits() {
    let service = service(&layer(RateConfig::from(Rate::per_second(10)).keys(0)));
    assert_eq!(pass(&service, order(1)).await, 10);
    assert_eq!(pass(&service, order(2)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_key_share_their_own_limits() {
    let service = service(&layer(Rate::per_second(10)));
    assert_eq!(pass(&service, order(0)).await, 10);
    assert_eq!(pass(&service, order(0)).await, 0);
    assert_eq!(pass(&service, order(1)).await, 10);
}

fn warnings(events: &Events) -> Vec<String> {
    let lines = events.lines().into_iter();
    let lines = lines.filter(|line| line.level == tracing::Level::WARN);
    lines.map(|line| line.fields).collect()
}

#[tokio::test(start_paused = true)]
async fn keys_of_visitors_that_have_left_are_dropped() {
    let layer = layer(Rate::per_minute(10));
    let service = service(&layer);
    for tenant in 1..5_000 {
        service.clone().oneshot(order(tenant)).await.unwrap();
        advance(100 * MS).await;
    }
    // A unit refills in 6 s, so only 60 keys still have used units.
    let keys = layer.handle().keys();
    assert!((60..120).contains(&keys), "{keys}");
}

#[tokio::test(start_paused = true)]
async fn full_table_rejects_no_visitor_and_frees_no_greedy_client() {
    let events = Events::capture();
    let service = service(&layer(RateConfig::from(Rate::per_day(100)).keys(200)));
    let mut greedy = 0;
    for tenant in 10..3_000 {
        for _ in 0..5 {
            service.clone().oneshot(order(tenant)).await.unwrap();
        }
        // The greedy client comes when the table is full.
        for _ in (0..10).filter(|_| tenant > 1_000) {
            greedy += u32::from(service.clone().oneshot(order(1)).await.is_ok());
        }
        advance(200 * MS).await;
    }
    assert_eq!(greedy, 100);
    assert_matches!(&*warnings(&events), [only] if only.contains("raise `keys`"));
}

#[tokio::test(start_paused = true)]
async fn zero_keys_is_warned_of_and_shows_the_common_limit() {
    let events = Events::capture();
    let layer = layer(RateConfig::from(Rate::per_second(10)).keys(0));
    assert_matches!(&*warnings(&events), [only] if only.contains("`keys` is 0"));
    service(&layer).oneshot(order(1)).await.unwrap();
    let left = layer.handle().remaining(Some(RateKey::of(&2_u64)));
    assert_eq!(left[0].units(), 9);
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_key_are_counted_and_warned_of_once() {
    let (events, metrics) = (Events::capture(), Metrics::of("rate", "desk"));
    let counted = || metrics.value("mainstay_rate_without_key_total", None);
    let for_all = metrics.record(|| RateLayer::new("desk", Rate::per_second(10)).unwrap());
    pass(&service(&for_all.cost(cost as OrderCost)), order(0)).await;
    let service = service(&metrics.record(|| layer(Rate::per_second(10))));
    pass(&service, order(1)).await;
    assert_eq!((counted().to_bits(), warnings(&events).len()), (0, 0));

    pass(&service, order(0)).await;
    assert_eq!(counted().to_bits(), 11_f64.to_bits());
    assert_matches!(&*warnings(&events), [only] if only.contains("has no key"));
    advance(600 * SECOND).await;
    pass(&service, order(0)).await;
    assert_eq!(warnings(&events).len(), 2, "again after a quiet time");
}
