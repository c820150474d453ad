//! The conditions that open a circuit, and the open duration.

use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::breaker::{BreakerLayer, Cause, OnPushback, State, Window};
use mainstay::{Failure, Outcome, Pushback, Ratio, Rng, StackError};
use test_support::{MS, SECOND};
use tower::{BoxError, Layer, ServiceExt};

use super::*;

#[tokio::test(start_paused = true)]
async fn opens_at_min_calls_and_failure_ratio() {
    let (service, handle) = breaker(config());
    calls(&service, 19, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
    assert_eq!(handle.snapshot().last_cause(), Some(Cause::FailureRatio));

    handle.reset();
    calls(&service, 10, Act::answer()).await;
    calls(&service, 9, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn success_never_opens_circuit_at_min_calls() {
    let (service, handle) = breaker(config());
    calls(&service, 19, Act::fail()).await;
    calls(&service, 1, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn failures_expire_from_time_window() {
    let (service, handle) = breaker(config());
    calls(&service, 19, Act::fail()).await;
    advance(10 * SECOND).await;
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn count_window_keeps_only_latest_calls() {
    let window = Window::Count { calls: 10 };
    let (service, handle) = breaker(config().window(window).min_calls(10));
    calls(&service, 10_000, Act::answer()).await;
    calls(&service, 4, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
}

#[tokio::test(start_paused = true)]
async fn slow_ratio_opens_circuit() {
    let slow = config()
        .slow_ratio(Ratio::percent(50).unwrap())
        .slow_duration(SECOND)
        .min_calls(4);
    let (service, handle) = breaker(slow);
    calls(&service, 2, Act::answer()).await;
    calls(&service, 2, Act::answer().after(999 * MS)).await;
    calls(&service, 3, Act::answer().after(SECOND)).await;
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().slow(), 3);
    calls(&service, 1, Act::answer().after(SECOND)).await;
    assert_eq!(handle.state(), State::Open);
    assert_eq!(handle.snapshot().last_cause(), Some(Cause::SlowRatio));
}

#[tokio::test(start_paused = true)]
async fn success_resets_consecutive_failures() {
    let row = config()
        .failure_ratio(None)
        .consecutive_failures(NonZeroU32::new(3));
    let (service, handle) = breaker(row);
    calls(&service, 2, Act::fail()).await;
    calls(&service, 1, Act::answer()).await;
    calls(&service, 2, Act::fail()).await;
    assert_eq!(handle.state(), State::Closed);
    assert_eq!(handle.snapshot().consecutive_failures(), 2);
    calls(&service, 1, Act::fail()).await;
    assert_eq!(handle.state(), State::Open);
    let cause = handle.snapshot().last_cause();
    assert_eq!(cause, Some(Cause::ConsecutiveFailures));
}

#[tokio::test(start_paused = true)]
async fn rejection_carries_remaining_open_duration() {
    let (service, handle) = breaker(config());
    calls(&service, 20, Act::fail()).await;
    assert_eq!(rejected(&service).await.retry_after(), Some(5 * SECOND));
    advance(2 * SECOND).await;
    assert_eq!(rejected(&service).await.retry_after(), Some(3 * SECOND));
    assert_eq!(handle.snapshot().time_left(), Some(3 * SECOND));
    let message = rejected(&service).await.to_string();
    assert_eq!(message, "upstream: the circuit is open; try again in 3s");
}

#[tokio::test(start_paused = true)]
async fn seeded_jitter_only_shortens_open_duration() {
    let mut drawn = Vec::new();
    for seed in [1, 1, 2] {
        let layer = BreakerLayer::new("upstream", config().jitter(Ratio::percent(10).unwrap()));
        let layer = layer.unwrap().rng(Rng::seeded(seed));
        let service = layer.layer(Upstream);
        calls(&service, 20, Act::fail()).await;
        drawn.push(layer.handle().snapshot().time_left().unwrap());
    }
    assert!(drawn[0] == drawn[1] && drawn[0] != drawn[2], "{drawn:?}");
    let range = SECOND * 45 / 10..=SECOND * 5;
    assert!(drawn.iter().all(|time| range.contains(time)), "{drawn:?}");
}

/// A service that always fails and asks callers to wait for the duration in the request.
fn pushing_back(
    config: BreakerConfig,
) -> (
    impl Service<Duration, Response = (), Error = BoxError> + Clone,
    BreakerHandle,
) {
    let classify = |result: Result<&(), &BoxError>| match result {
        Ok(()) => Outcome::Success,
        Err(error) => {
            let wait = error.to_string().parse().unwrap_or(0);
            let retry_after = Pushback::After(Duration::from_secs(wait));
            Outcome::Failure(Failure::overload().with_pushback(retry_after))
        }
    };
    let layer = BreakerLayer::new("upstream", config)
        .unwrap()
        .classify(classify);
    let upstream = tower::service_fn(|wait: Duration| async move {
        Err::<(), BoxError>(wait.as_secs().to_string().into())
    });
    (layer.layer(upstream), layer.handle())
}

#[tokio::test(start_paused = true)]
async fn trip_pushback_opens_circuit_up_to_open_max() {
    for (retry_after, open) in [(7, 7), (1, 1), (300, 300), (86_400, 300)] {
        let (service, handle) = pushing_back(config());
        let _ = service.oneshot(retry_after * SECOND).await;
        let snapshot = handle.snapshot();
        assert_eq!(snapshot.last_cause(), Some(Cause::Pushback));
        assert_eq!(snapshot.time_left(), Some(open * SECOND));
    }
}

#[tokio::test(start_paused = true)]
async fn pushback_can_extend_or_be_ignored() {
    for (on, open) in [(OnPushback::Extend, 60), (OnPushback::Ignore, 5)] {
        let (service, handle) = pushing_back(config().pushback(on).min_calls(2));
        let _ = service.clone().oneshot(60 * SECOND).await;
        assert_eq!(handle.state(), State::Closed);
        let _ = service.oneshot(60 * SECOND).await;
        assert_eq!(handle.snapshot().time_left(), Some(open * SECOND), "{on:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_by_inner_layer_is_not_counted() {
    let layer = BreakerLayer::new("outer", config().min_calls(1)).unwrap();
    let (inner, inner_handle) = breaker(config());
    inner_handle.force_open();
    let service = layer.layer(inner);
    let error = service.oneshot(Act::answer()).await.unwrap_err();
    assert_eq!(error.rejection().unwrap().layer(), "upstream");
    assert_eq!(layer.handle().state(), State::Closed);
    assert_eq!(layer.handle().snapshot().calls(), 0);
}

#[test]
fn invalid_settings_fail_when_layer_is_built() {
    let time = |length, buckets| Window::Time { length, buckets };
    let wrong = [
        ("min_calls", config().min_calls(0)),
        ("failure_ratio", config().failure_ratio(Ratio::ZERO)),
        ("slow_ratio", config().slow_ratio(Ratio::ZERO)),
        ("slow_duration", config().slow_duration(Duration::ZERO)),
        (
            "consecutive_failures",
            config().consecutive_failures(NonZeroU32::new(1 << 24)),
        ),
        ("open_base", config().open_base(Duration::ZERO)),
        ("open_max", config().open_max(4 * SECOND)),
        ("probes", config().probes(0)),
        ("probes", config().probes(65)),
        ("probe_successes", config().probe_successes(0)),
        ("probe_successes", config().probe_successes(6)),
        ("probe_lease", config().probe_lease(Duration::ZERO)),
        ("ramp", config().ramp(Duration::ZERO)),
        ("ramp", config().ramp(Duration::MAX).ramp_floor(Ratio::ZERO)),
        ("window.length", config().window(time(Duration::ZERO, 10))),
        ("window.buckets", config().window(time(SECOND, 0))),
        ("window.buckets", config().window(time(SECOND, 121))),
        ("window.calls", config().window(Window::Count { calls: 0 })),
        ("window.calls", config().window(Window::Count { calls: 19 })),
        (
            "window.calls",
            config().window(Window::Count { calls: 100_001 }),
        ),
    ];
    for (field, config) in wrong {
        let error = BreakerLayer::new("x", config).unwrap_err();
        assert_eq!(error.field(), field, "{error}");
    }
    let edges = [
        config().min_calls(u32::MAX),
        config().failure_ratio(Ratio::ONE).slow_ratio(Ratio::ONE),
        config().consecutive_failures(NonZeroU32::new((1 << 24) - 1)),
        config().open_base(Duration::MAX).open_max(Duration::MAX),
        config().open_base(Duration::from_nanos(1)),
        config().probes(64).probe_successes(64),
        config().probes(1).probe_successes(1),
        config().probe_lease(Duration::MAX).ramp(Duration::MAX),
        config().slow_duration(Duration::MAX),
        config().window(time(Duration::MAX, 120)),
        config().window(time(MS, 1)),
        config().window(Window::Count { calls: 100_000 }),
        config().window(Window::Count { calls: 20 }),
    ];
    for config in edges {
        assert!(BreakerLayer::new("x", config.clone()).is_ok(), "{config:?}");
    }
}
