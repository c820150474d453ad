//! A limit's line names the setting that applies, with its value in effect.

use std::time::Duration;

use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::coordination::{LeaderConfig, LeaderElection, LeaderLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::rate::{Meter, RateConfig, RateKey, RateLayer, RateStore, Sharing};
use mainstay::timeout::TimeoutLayer;
use mainstay::{Deadline, Rate, Ratio};
use test_support::{Events, Item, MS, SECOND};
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::fixtures::{assert_logged, burst, get, name, request, send, web, work};

#[tokio::test(start_paused = true)]
async fn bulkhead_names_the_setting_after_a_reload() {
    let config = || BulkheadConfig::from(10);
    let backlog = config().backlog_wait(5 * MS).backlog_after(Duration::ZERO);
    for (config, text) in [
        (config().max_wait(50 * MS), "`queue` is 10 by default"),
        (config().max_wait(50 * MS), "`max_wait` is 50ms"),
        (backlog.max_wait(Duration::MAX), "`backlog_wait` is 5ms"),
        (config().by_priority(true), "`by_priority` is on"),
        (
            config().by_priority(true).queue(8),
            "`queue` is 8; `by_priority`",
        ),
        (
            config().adaptive(true),
            "at its maximum: `concurrency` is 10",
        ),
    ] {
        let layer = BulkheadLayer::new(name(), 1).unwrap();
        layer.handle().reconfigure(config).unwrap();
        let events = Events::capture();
        burst(layer, 25).await;
        assert_logged(&events, text);
    }
}

#[tokio::test(start_paused = true)]
async fn lowered_adaptive_limit_does_not_blame_concurrency() {
    let events = Events::capture();
    let layer = BulkheadLayer::new(name(), BulkheadConfig::from(100).adaptive(true)).unwrap();
    let timeout = TimeoutLayer::new(name(), SECOND).unwrap();
    for _ in 0..30 {
        burst((&layer, &timeout), 50).await;
    }
    assert_logged(&events, "the `adaptive` limit has fallen to");
    assert!(!events.fields().concat().contains("`concurrency`"));
}

#[tokio::test(start_paused = true)]
async fn limit_of_a_key_states_whether_it_is_the_default() {
    let config = BulkheadConfig::from(8);
    for (config, text) in [
        (config.clone(), "`key_concurrency` is 6 by default"),
        (config.key_concurrency(2), "`key_concurrency` is 2"),
    ] {
        let events = Events::capture();
        let rate = RateLayer::new(name(), Rate::per_second(100)).unwrap();
        let rate = rate.key(|request: &Request<String>| Some(RateKey::of(request.method())));
        let service = (rate, BulkheadLayer::new(name(), config).unwrap()).layer(work());
        send(
            service,
            [vec![request("PUT", &[])], vec![get(); 7]].concat(),
        )
        .await;
        assert_logged(&events, text);
    }
}

#[tokio::test(start_paused = true)]
async fn rate_limit_names_its_burst_wait_queue_or_deadline() {
    let waits = |max_wait| RateConfig::from(Rate::per_second(1)).max_wait(max_wait);
    for (config, text) in [
        (Rate::per_second(100).burst(1).into(), "with a `burst` of 1"),
        (waits(SECOND), "2s is above `max_wait`, which is 1s"),
        (waits(Duration::MAX).queue(2), "`queue` is 2"),
        (waits(Duration::MAX), "5s would exceed the call's deadline"),
    ] {
        let events = Events::capture();
        let layer = RateLayer::new(name(), config).unwrap();
        Deadline::within(5 * SECOND).scope(burst(layer, 8)).await;
        assert_logged(&events, text);
    }
}

#[tokio::test(start_paused = true)]
async fn rate_limit_counts_the_calls_that_lack_a_key() {
    let events = Events::capture();
    let layer = RateLayer::new(name(), Rate::per_second(2)).unwrap();
    burst(layer.key(|_: &Request<String>| None::<RateKey>), 3).await;
    assert_logged(&events, "without a key share one limit (3 so far)");
}

#[tokio::test(start_paused = true)]
async fn circuit_that_slow_calls_open_names_their_limit() {
    let events = Events::capture();
    let config = BreakerConfig::default()
        .slow_duration(SECOND)
        .slow_ratio(Ratio::percent(50).unwrap())
        .min_calls(20);
    burst(BreakerLayer::http(name(), config).unwrap(), 50).await;
    assert_logged(&events, "were slow; `slow_duration` is 1s");
}

#[tokio::test(start_paused = true)]
async fn leader_that_rejects_calls_names_min_remaining() {
    let events = Events::capture();
    let election = LeaderElection::in_process(name()).unwrap();
    let _guard = election.campaign().await.unwrap();
    let config = LeaderConfig::default().min_remaining(8 * SECOND);
    let layer = LeaderLayer::new(name(), election.watch(), config).unwrap();
    tokio::time::sleep(2100 * MS).await;
    burst(layer, 1).await;
    assert_logged(&events, "of its term remain; `min_remaining` is 8s");
}

struct Down;

#[expect(clippy::unused_async_trait_impl, reason = "runs only when polled")]
impl RateStore for Down {
    type Error = BoxError;

    async fn charge(&self, _: &str, _: &mut [Meter], _: Duration) -> Result<Duration, BoxError> {
        Err("down".into())
    }
}

#[tokio::test(start_paused = true)]
async fn shared_rate_without_its_store_names_the_share() {
    let events = Events::capture();
    let layer = RateLayer::shared(name(), Rate::per_second(100), Sharing::new(Down, 10));
    burst(layer.unwrap(), 20).await;
    assert_logged(&events, "admits only its share of 1/10");
}

#[tokio::test(start_paused = true)]
async fn quota_names_its_wait_or_its_queue() {
    let config = || QuotaConfig::from(Rate::per_second(1));
    for (config, text) in [
        (
            config().max_wait(Duration::ZERO),
            "above `max_wait`, which is 0s",
        ),
        (config().queue(1), "`queue` is 1"),
    ] {
        let events = Events::capture();
        burst(QuotaLayer::new(name(), config).unwrap(), 4).await;
        assert_logged(&events, text);
    }
}

#[tokio::test(start_paused = true)]
async fn quota_names_only_the_limit_that_is_used_up() {
    let events = Events::capture();
    let config = QuotaConfig::default().requests([Rate::per_second(50), Rate::per_day(2)]);
    burst(QuotaLayer::new(name(), config.clone()).unwrap(), 3).await;
    assert_logged(&events, "used up; `requests` is 2 per 86400s; a wait");

    let transport = web(MS, 429, &[("retry-after", "600")]).map_err(BoxError::from);
    let service = QuotaLayer::http(name(), config).unwrap().layer(transport);
    for _ in 0..2 {
        send(service.clone(), [get()]).await;
    }
    assert_logged(
        &events,
        "the service has reported that its quota is used up",
    );
}

#[tokio::test(start_paused = true)]
async fn own_limit_of_a_request_is_not_blamed_on_the_setting() {
    let events = Events::capture();
    let layer = TimeoutLayer::new(name(), SECOND).unwrap();
    burst(layer.limit_by(|_: &Request<String>| Some(5 * MS)), 1).await;
    assert_logged(&events, "took too long; this call's limit was 5ms");
}

#[tokio::test(start_paused = true)]
async fn stalled_download_names_its_limit() {
    let config = BodyTimeoutConfig::default;
    for (config, text) in [
        (config().first(SECOND), "`first` is 1s"),
        (config().total(2 * SECOND), "`total` is 2s"),
    ] {
        let events = Events::capture();
        let service = service_fn(async |_| {
            let body = StreamBody::new(futures::stream::pending::<Item>());
            Ok::<_, BoxError>(Response::new(body))
        });
        let service = BodyTimeoutLayer::new(name(), config)
            .unwrap()
            .layer(service);
        let response = service.oneshot(get()).await.unwrap();
        response.into_body().collect().await.unwrap_err();
        assert_logged(&events, text);
    }
}
