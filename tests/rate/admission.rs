//! Calls that pass, and calls that are rejected at once.

use std::time::Duration;

use mainstay::rate::{Rate, RateConfig, RateKey, RateLayer, Remaining};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, NS, SECOND, rejection};
use tokio::time::{advance, sleep};
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Order, layer, order, pass, rejected, service};

#[tokio::test(start_paused = true)]
async fn rejected_call_passes_after_exactly_its_wait() -> Result<(), BoxError> {
    let service = service(&layer(Rate::per_second(10)));
    assert_eq!(pass(&service, order(1)).await, 10);
    let limited = rejected(&service, order(1)).await;
    assert_eq!(limited.kind(), Kind::RateLimited);
    assert_eq!(limited.executed(), Executed::No);
    assert_eq!(limited.retry_after(), Some(100 * MS));
    assert_eq!(
        limited.to_string(),
        "desk: the rate limit is used up; try again in 100ms"
    );
    advance(Duration::from_nanos(99_999_999)).await;
    assert_eq!(rejected(&service, order(1)).await.retry_after(), Some(NS));
    advance(NS).await;
    assert_eq!(pass(&service, order(1)).await, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn paused_clock_stops_the_limit() {
    let service = service(&layer(Rate::per_second(1)));
    assert_eq!(pass(&service, order(1)).await, 1);
    for _ in 0..1_000 {
        assert_eq!(
            rejected(&service, order(1)).await.retry_after(),
            Some(SECOND)
        );
    }
    sleep(SECOND).await;
    assert_eq!(pass(&service, order(1)).await, 1);
}

#[tokio::test(start_paused = true)]
async fn one_limit_does_not_spend_the_quota_of_another() {
    let layer = layer([Rate::per_second(10), Rate::per_hour(15)]);
    let (handle, service) = (layer.handle(), service(&layer));
    assert_eq!(pass(&service, order(1)).await, 10);
    for _ in 0..100 {
        assert_eq!(
            rejected(&service, order(1)).await.retry_after(),
            Some(100 * MS)
        );
    }
    let left = || {
        let limits = handle.remaining(Some(RateKey::of(&1_u64)));
        limits.iter().map(Remaining::units).collect::<Vec<_>>()
    };
    assert_eq!(
        left(),
        [0, 5],
        "rejected by the second, the hour pays nothing"
    );
    advance(SECOND).await;
    assert_eq!(pass(&service, order(1)).await, 5);
    let wait = rejected(&service, order(1)).await.retry_after();
    assert_eq!(wait, Some(239 * SECOND), "of the hour");
    assert_eq!(
        left(),
        [5, 0],
        "rejected by the hour, the second pays nothing"
    );
}

#[tokio::test(start_paused = true)]
async fn costs_are_units_of_all_limits() {
    let layer = layer([Rate::per_second(10), Rate::per_hour(1_000).burst(8)]);
    let service = service(&layer);
    let costs = |cost| Order { tenant: 1, cost };
    assert_eq!(pass(&service, costs(3)).await, 2);
    assert_eq!(pass(&service, costs(1)).await, 2);
    let never = rejected(&service, costs(9)).await;
    assert_eq!(
        (never.kind(), never.retry_after()),
        (Kind::CostTooHigh, None)
    );
    assert_eq!(never.executed(), Executed::No);
    service.clone().oneshot(costs(0)).await.expect("it is free");
}

#[tokio::test(start_paused = true)]
async fn without_a_key_all_calls_share_the_limits() -> Result<(), BoxError> {
    let layer = RateLayer::new("all", Rate::per_minute(2))?;
    let inner = || service_fn(async |number: u32| Ok::<_, BoxError>(number));
    let services = [layer.layer(inner()), layer.clone().layer(inner())];
    for service in &services {
        service.clone().oneshot(1).await?;
    }
    for service in services {
        let limited = rejection(service.oneshot(1).await);
        assert_eq!(limited.retry_after(), Some(30 * SECOND));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn call_after_its_deadline_costs_nothing() {
    let layer = layer(Rate::per_second(1));
    let (handle, service) = (layer.handle(), service(&layer));
    let late = Deadline::within(Duration::ZERO).scope(service.clone().oneshot(order(0)));
    assert_eq!(rejection(late.await).kind(), Kind::DeadlineExceeded);
    assert_eq!(handle.remaining(None)[0].units(), 1);
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_to_known_keys() -> Result<(), BoxError> {
    let layer = layer(Rate::per_hour(10));
    let (handle, service) = (layer.handle(), service(&layer));
    assert_eq!(pass(&service, order(1)).await, 10);
    assert!(handle.reconfigure(Rate::per_hour(0)).is_err());
    assert_eq!(handle.config(), RateConfig::from(Rate::per_hour(10)));
    handle.reconfigure(Rate::per_second(2))?;
    let wait = rejected(&service, order(1)).await.retry_after();
    assert_eq!(wait, Some(500 * MS), "a used-up limit stays so");
    advance(SECOND).await;
    assert_eq!(pass(&service, order(1)).await, 2);
    handle.reconfigure(RateConfig::from(Rate::per_second(2)).enabled(false))?;
    for _ in 0..100 {
        service.clone().oneshot(order(1)).await?;
    }
    assert_eq!(handle.snapshot().keys(), 1);
    Ok(())
}
