//! Metrics of the rate limit.

use futures::FutureExt;
use mainstay::rate::{Rate, RateConfig};
use test_support::{Metrics, SECOND};
use tower::ServiceExt;

use crate::{Order, layer, order, rejected, service};

#[tokio::test(start_paused = true)]
async fn each_call_is_counted_once_by_its_end() {
    let metrics = Metrics::of("rate", "desk");
    let config = RateConfig::from(Rate::per_second(1)).max_wait(SECOND);
    let service = service(&metrics.record(|| layer(config)));
    service
        .clone()
        .oneshot(order(1))
        .await
        .expect("the first passes");
    assert_eq!(metrics.changes(), ["calls_total{ok} 1"]);

    let mut waits = Box::pin(service.clone().oneshot(order(1)));
    assert!((&mut waits).now_or_never().is_none());
    assert_eq!(metrics.changes(), ["rate_waiting 1"]);
    rejected(&service, order(1)).await;
    let limited = [
        "calls_total{rejected} 1",
        "rejections_total{rate_limited} 1",
    ];
    assert_eq!(metrics.changes(), limited);
    drop(waits);
    assert_eq!(
        metrics.changes(),
        ["calls_total{cancelled} 1", "rate_waiting -1"]
    );

    rejected(&service, Order { tenant: 1, cost: 2 }).await;
    let too_high = [
        "calls_total{rejected} 1",
        "rejections_total{cost_too_high} 1",
    ];
    assert_eq!(metrics.changes(), too_high);
}
