//! The limits of a quota's settings: estimates, refunds and waits.

use std::future::{Ready, ready};
use std::io::{self, ErrorKind};
use std::time::Duration;

use futures::future::join_all;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::context::CallContext;
use mainstay::quota::{Dimension, QuotaConfig, QuotaHandle, QuotaLayer, Rate, Tokens};
use mainstay::test_util::{Probe, Readiness};
use mainstay::{Deadline, Executed, Kind, Rng, error};
use test_support::{MS, Metrics, SECOND, rejection, seeds};
use tokio::time::{Instant, sleep, timeout};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::{Peer, get};

/// A service that takes 10 ms. A request has its estimated and its used output tokens.
struct Model {
    service: BoxCloneSyncService<(u32, u32), u32, BoxError>,
    handle: QuotaHandle,
    start: Instant,
}

impl Model {
    fn new(config: QuotaConfig) -> Self {
        let layer = QuotaLayer::new("model", config)
            .unwrap()
            .estimate(|(estimate, _): &(u32, u32)| Tokens::new(0, *estimate))
            .usage(|used: &u32| Tokens::new(0, *used));
        let model = service_fn(async |(_, used): (u32, u32)| {
            sleep(10 * MS).await;
            Ok(used)
        });
        Self {
            service: BoxCloneSyncService::new(layer.layer(model)),
            handle: layer.handle(),
            start: Instant::now(),
        }
    }

    /// Returns the millisecond in which the call was sent.
    async fn call(&self, estimate: u32, used: u32) -> Result<u128, BoxError> {
        self.service.clone().oneshot((estimate, used)).await?;
        Ok(self.start.elapsed().as_millis() - 10)
    }
}

/// One token returns in each millisecond.
fn config() -> QuotaConfig {
    QuotaConfig::default().tokens([Rate::per_second(1000)])
}

/// Starts all calls together, and returns when each was sent.
async fn sent(config: QuotaConfig, calls: &[(u32, u32)]) -> Vec<u128> {
    let model = Model::new(config);
    let calls = calls.iter().map(|call| model.call(call.0, call.1));
    let results = join_all(calls).await;
    results.into_iter().map(Result::unwrap).collect()
}

#[tokio::test(start_paused = true)]
async fn calls_wait_in_order_for_exactly_their_tokens() {
    let calls = [(900, 900), (500, 500), (1, 1)];
    assert_eq!(sent(config(), &calls).await, [0, 400, 401]);
}

#[tokio::test(start_paused = true)]
async fn usage_shortens_or_lengthens_the_wait_of_others() {
    assert_eq!(sent(config(), &[(1000, 50), (900, 50)]).await, [0, 10]);
    assert_eq!(sent(config(), &[(1000, 1500), (100, 0)]).await, [0, 600]);
}

#[tokio::test(start_paused = true)]
async fn call_larger_than_the_limit_passes_alone() {
    let calls = [(100, 100), (3000, 3000), (1, 1)];
    assert_eq!(sent(config(), &calls).await, [0, 100, 2101]);
}

#[tokio::test(start_paused = true)]
async fn long_prompt_can_use_the_tokens_of_a_whole_minute() {
    let config = QuotaConfig::default().tokens([Rate::per_minute(60_000)]);
    assert_eq!(sent(config, &[(30_000, 30_000); 2]).await, [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn dimensions_are_counted_apart() {
    let rate = [Rate::per_second(1000)];
    let (none, calls) = (QuotaConfig::default, [(1000, 1000); 2]);
    assert_eq!(sent(none().input_tokens(rate), &calls).await, [0, 0]);
    assert_eq!(sent(none().output_tokens(rate), &calls).await, [0, 1000]);
}

#[tokio::test(start_paused = true)]
async fn long_wait_is_rejected_at_once_and_costs_nothing() {
    for (config, left) in [
        (config().max_wait(499 * MS), Duration::MAX),
        (config().max_wait(Duration::ZERO), Duration::MAX),
        (config().queue(0), Duration::MAX),
        (config().max_wait(Duration::MAX), 499 * MS),
    ] {
        let model = Model::new(config.requests([Rate::per_day(5)]));
        model.call(1000, 1000).await.unwrap();
        let ended = rejection(Deadline::within(left).scope(model.call(510, 0)).await);
        assert_eq!(
            (ended.kind(), ended.executed()),
            (Kind::QuotaExhausted, Executed::No)
        );
        assert_eq!(ended.retry_after(), Some(500 * MS));
        assert_eq!(model.start.elapsed(), 10 * MS);
        assert_eq!(
            model.handle.snapshot().remaining(Dimension::Requests),
            Some(4)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn wait_includes_the_queue_and_each_end_is_counted() {
    let metrics = Metrics::of("quota", "model");
    let model = metrics.record(|| Model::new(config().max_wait(SECOND)));
    let call = || model.call(1000, 1000);
    let (_, second, third) = tokio::join!(call(), call(), call());
    assert_eq!(second.unwrap(), 1000);
    assert_eq!(rejection(third).retry_after(), Some(2 * SECOND));
    timeout(MS, call()).await.unwrap_err();
    assert_eq!(
        metrics.changes(),
        [
            "calls_total{cancelled} 1",
            "calls_total{ok} 2",
            "calls_total{rejected} 1",
            "quota_wait_seconds x1",
            "rejections_total{quota_exhausted} 1"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn caller_that_leaves_frees_its_queue_slot() {
    let model = Model::new(config());
    model.call(1000, 1000).await.unwrap();
    let (_, next) = tokio::join!(timeout(MS, model.call(900, 0)), model.call(100, 0));
    assert_eq!((next.unwrap(), model.handle.snapshot().waiting()), (100, 0));
}

#[tokio::test(start_paused = true)]
async fn handle_changes_the_wait_of_a_queued_call() {
    type Change = fn(&QuotaHandle);
    let changes: [(Change, u128); 4] = [
        (|quota| quota.reconfigure(config()).unwrap(), 500),
        (
            |quota| quota.reconfigure(config().enabled(false)).unwrap(),
            10,
        ),
        (|quota| quota.reconfigure(config().tokens([])).unwrap(), 10),
        (
            |quota| quota.settle(Tokens::new(300, 0), Tokens::default()),
            200,
        ),
    ];
    for (change, at) in changes {
        let model = Model::new(config());
        model.call(1000, 1000).await.unwrap();
        let (sent, ()) = tokio::join!(model.call(500, 0), async { change(&model.handle) });
        assert_eq!(sent.unwrap(), at);
    }
}

#[tokio::test(start_paused = true)]
async fn change_keeps_used_tokens_and_a_higher_limit_holds_no_call() {
    let (second, day) = (Rate::per_second(5_000), Rate::per_day(1_000));
    for (limits, left) in [
        (vec![second, day], 400),
        (vec![Rate::per_day(700)], 100),
        (vec![Rate::new(2_000, 48 * 3600 * SECOND)], 1_400),
        (vec![Rate::per_day(2_000).burst(500)], 400),
        (vec![Rate::per_second(50)], 50),
        (vec![Rate::per_day(10)], 0),
    ] {
        let model = Model::new(config().tokens([day]));
        model.call(600, 600).await.unwrap();
        let changed = config().tokens(limits).max_wait(24 * 3600 * SECOND);
        model.handle.reconfigure(changed).unwrap();
        let remaining = model.handle.snapshot().remaining(Dimension::Tokens);
        assert_eq!(remaining, Some(left));
        model.call(1, 1).await.expect("a debt ends within a day");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_call_that_was_sent_uses_quota() {
    let quota = QuotaLayer::new("peer", Rate::per_day(5)).unwrap();
    let remaining = || quota.handle().snapshot().remaining(Dimension::Requests);

    let probe = Probe::new();
    let watch = probe.watch();
    watch.readiness(Readiness::Pending);
    let unready = (&quota, error::layer())
        .layer(probe)
        .oneshot(watch.request());
    let ended = rejection(Deadline::within(SECOND).scope(unready).await);
    assert_eq!(
        (ended.kind(), remaining()),
        (Kind::DeadlineExceeded, Some(5))
    );

    let breaker = BreakerLayer::http("peer", BreakerConfig::default()).unwrap();
    let client = (&quota, &breaker).layer(Peer::default().service());
    timeout(MS, get(&client)).await.unwrap_err();
    breaker.handle().force_open();
    get(&client).await.unwrap_err();
    assert_eq!(remaining(), Some(4));
}

/// Reads the deadline from the request, so the task has none.
#[derive(Clone)]
struct InRequest;

impl CallContext<Deadline> for InRequest {
    fn deadline(&self, request: &Deadline) -> Option<Deadline> {
        Some(*request)
    }
}

#[tokio::test(start_paused = true)]
async fn inner_layers_see_the_deadline_with_and_without_a_wait() {
    let quota = QuotaLayer::new("peer", Rate::per_second(1)).unwrap();
    let inner = service_fn(|_| ready(Ok::<_, BoxError>(Deadline::current())));
    let service = quota.context(InRequest).layer(inner);
    let (start, deadline) = (Instant::now(), Deadline::within(5 * SECOND));
    for waits in [false, true] {
        let seen = service.clone().oneshot(deadline).await.unwrap();
        assert_eq!((seen, start.elapsed() >= SECOND), (Some(deadline), waits));
    }
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_names_its_limit_with_and_without_a_wait() {
    let quota = QuotaLayer::new("peer", Rate::per_second(1)).unwrap();
    let probe = Probe::new();
    let watch = probe.watch();
    watch.readiness(Readiness::Pending);
    let unready = (&quota, error::layer()).layer(probe);
    let limit = 5 * SECOND;
    for waits in [false, true] {
        if waits {
            get(&quota.layer(Peer::default().service())).await.unwrap();
        }
        let call = unready.clone().oneshot(watch.request());
        let ended = rejection(Deadline::within(limit).scope(call).await);
        assert_eq!(ended.limit_and_elapsed(), Some((limit, limit)));
    }
}

#[tokio::test(start_paused = true)]
async fn refused_connection_costs_nothing() {
    for (kind, left) in [
        (ErrorKind::ConnectionRefused, 5),
        (ErrorKind::ConnectionReset, 4),
    ] {
        let quota = QuotaLayer::new("peer", Rate::per_day(5)).unwrap();
        let fails = service_fn(async |()| Err::<(), _>(io::Error::from(kind)));
        let client = (&quota, error::layer()).layer(fails);
        client.oneshot(()).await.unwrap_err();
        let snapshot = quota.handle().snapshot();
        assert_eq!(snapshot.remaining(Dimension::Requests), Some(left));
    }
}

/// The first call passes at once, and the second one after a wait.
#[tokio::test(start_paused = true)]
async fn call_that_panics_uses_quota() {
    let quota = QuotaLayer::new("peer", Rate::per_second(1)).unwrap();
    let panics = service_fn(|()| -> Ready<Result<(), BoxError>> { panic!("after sending") });
    for _ in 0..2 {
        tokio::spawn(quota.layer(panics).oneshot(()))
            .await
            .unwrap_err();
        let snapshot = quota.handle().snapshot();
        assert_eq!(snapshot.remaining(Dimension::Requests), Some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn random_calls_keep_the_limit_and_leave_nothing_behind() {
    for seed in seeds(0..20) {
        let (rng, model) = (Rng::seeded(seed), Model::new(config().max_wait(SECOND)));
        let calls = (0..200).map(|_| async {
            sleep(rng.duration(MS..=10 * SECOND)).await;
            let cost = u32::try_from(rng.bits() % 400).unwrap();
            let sent = timeout(rng.duration(MS..=3 * SECOND), model.call(cost, cost)).await;
            Some((sent.ok()?.ok()?, u128::from(cost)))
        });
        let mut sent: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        sent.sort_unstable();
        assert!(sent.iter().map(|call| call.1).sum::<u128>() > 10_000);
        for (first, (from, _)) in sent.iter().enumerate() {
            let mut used = 0;
            for (at, cost) in &sent[first..] {
                used += cost;
                assert!(used <= 1000 + at - from);
            }
        }
        sleep(SECOND).await;
        let quota = model.handle.snapshot();
        assert_eq!((quota.waiting(), quota.wait()), (0, Duration::ZERO));
    }
}

#[test]
fn setting_out_of_range_is_named() {
    for (config, field) in [
        (config().requests([Rate::per_day(0)]), "count"),
        (config().tokens([Rate::per_day(1); 5]), "tokens"),
        (config().clients(0), "clients"),
        (config().max_report_age(Duration::ZERO), "max_report_age"),
    ] {
        assert_eq!(config.validate().unwrap_err().field(), field);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_burst_of_one_keeps_the_count_after_a_pause() {
    let rate = Rate::per_second(10);
    for (rate, expected) in [(rate, 19), (rate.burst(1), 10)] {
        let model = Model::new(QuotaConfig::default().requests([rate]));
        let mut in_first_second = 0;
        while model.call(0, 0).await.unwrap() < 1000 {
            in_first_second += 1;
        }
        assert_eq!(in_first_second, expected, "{rate:?}");
    }
}
