//! The share of calls that a throttle rejects.

use std::time::Duration;

use futures::future::join_all;
use mainstay::stack::Stack;
use mainstay::throttle::{ThrottleConfig, ThrottleHandle, ThrottleLayer};
use mainstay::{Executed, Failure, Kind, Outcome, Ratio, Rng};
use test_support::{MS, NS, SECOND, rejection};
use tokio::time::{sleep, timeout};
use tower::limit::ConcurrencyLimit;
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::{Client, Peer, Request, Response, get};

struct Bench {
    peer: Peer,
    client: Client,
    handle: ThrottleHandle,
}

impl Bench {
    /// Creates a throttle after calls with these statuses, which were all in flight together.
    async fn after(config: ThrottleConfig, statuses: &[u16]) -> Self {
        let layer = ThrottleLayer::http("peer", config).unwrap();
        let (peer, handle) = (Peer::default(), layer.handle());
        let client = Client::new(layer.rng(Rng::seeded(1)).layer(peer.service()));
        let calls = statuses.iter().map(|status| {
            peer.then(1, *status, "");
            get(&client)
        });
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        Self {
            peer,
            client,
            handle,
        }
    }

    #[track_caller]
    fn assert_rejects(&self, share: f64) {
        let found = self.handle.snapshot().probability();
        assert!((found - share).abs() < 1e-9, "{found}, not {share}");
    }
}

fn config() -> ThrottleConfig {
    ThrottleConfig::default()
}

#[tokio::test(start_paused = true)]
async fn probability_follows_the_formula_above_chance_failures() {
    let eager = || config().padding(1);
    let strict = eager().accept_ratio(Ratio::percent(80).unwrap());
    for (config, statuses, share) in [
        (config(), &[][..], 0.0),
        (config(), &[503; 7], 0.0),
        (config(), &[503; 8], 0.5),
        (config(), &[&[503; 60][..], &[200; 40]].concat(), 0.0),
        (
            config(),
            &[&[503; 70][..], &[200; 30]].concat(),
            40.0 / 108.0,
        ),
        (config(), &[503; 500], 0.9),
        (eager(), &[503], 0.5),
        (eager(), &[503, 200], 0.0),
        (eager(), &[503, 503, 503, 200], 2.0 / 5.0),
        (eager(), &[500, 500, 429, 404], 0.0),
        (eager().count_rate_limits(true), &[429], 0.5),
        (eager().enabled(false), &[503], 0.0),
        (strict, &[503, 200], 0.25),
    ] {
        Bench::after(config, statuses).await.assert_rejects(share);
    }
}

#[tokio::test(start_paused = true)]
async fn own_rejections_count_and_cancelled_calls_do_not() {
    let bench = Bench::after(config(), &[503; 8]).await;
    let mut rejected = 0;
    for _ in 0..30 {
        if let Ok(result) = timeout(MS, get(&bench.client)).await {
            let ended = rejection(result);
            assert_eq!(
                (ended.kind(), ended.executed()),
                (Kind::Throttled, Executed::No)
            );
            rejected += 1;
        }
        bench.assert_rejects(f64::from(8 + rejected) / f64::from(16 + rejected));
    }
    assert!((10..30).contains(&rejected));
    assert_eq!(bench.peer.requests(), 38 - rejected);
}

#[tokio::test(start_paused = true)]
async fn calls_in_flight_count_as_accepted_until_they_end() {
    let bench = Bench::after(config(), &[]).await;
    let statuses = [[200; 30], [503; 30]].concat();
    let mut calls = Box::pin(join_all(statuses.iter().map(|status| {
        let millis = if *status == 200 { 60_000 } else { 1 };
        bench.peer.then(millis, *status, "");
        get(&bench.client)
    })));
    assert!(timeout(SECOND, &mut calls).await.is_err());
    bench.assert_rejects(0.0);
    drop(calls);
    bench.assert_rejects(30.0 / 38.0);
}

#[tokio::test(start_paused = true)]
async fn calls_count_for_the_time_of_the_window() {
    let bench = Bench::after(config(), &[503; 8]).await;
    sleep(29 * SECOND).await;
    bench.assert_rejects(0.5);
    sleep(SECOND).await;
    bench.assert_rejects(0.0);
}

#[tokio::test(start_paused = true)]
async fn accepted_calls_after_a_quiet_second_end_the_throttling() {
    let bench = Bench::after(config(), &[503; 500]).await;
    let accept = async || while get(&bench.client).await.is_err() {};
    accept().await;
    bench.assert_rejects(0.9);
    sleep(SECOND).await;
    accept().await;
    bench.assert_rejects(0.45);
    for _ in 0..7 {
        accept().await;
    }
    bench.peer.then(1, 503, "");
    accept().await;
    bench.assert_rejects(0.0);
}

#[tokio::test(start_paused = true)]
async fn throttle_that_is_turned_off_rejects_nothing() {
    let bench = Bench::after(config(), &[503; 500]).await;
    bench.handle.reconfigure(config().enabled(false)).unwrap();
    crate::repeat(&bench.client, 100).await;
}

#[tokio::test(start_paused = true)]
async fn rejection_releases_the_capacity_of_the_inner_service() {
    let peer = Peer::default();
    let inner = ConcurrencyLimit::new(peer.service(), 1);
    let layer = ThrottleLayer::grpc("peer", config()).unwrap();
    let mut service = layer.layer(inner.clone());
    for _ in 0..100 {
        peer.then(1, 200, "grpc-status: 8");
        drop(
            service
                .ready()
                .await
                .unwrap()
                .call(Request::default())
                .await,
        );
        assert!(timeout(MS, inner.clone().ready()).await.is_ok());
    }
    assert!(peer.requests() < 70);
}

#[tokio::test(start_paused = true)]
async fn rejection_does_not_wait_for_the_inner_service() {
    let layer = ThrottleLayer::http("peer", config()).unwrap();
    let (layer, peer) = (layer.rng(Rng::seeded(1)), Peer::default());
    let client = layer.layer(peer.service());
    for _ in 0..200 {
        peer.then(1, 503, "");
        drop(get(&client).await);
    }
    let full = layer.layer(ConcurrencyLimit::new(peer.service(), 0));
    let calls = join_all((0..100).map(|_| timeout(MS, get(&full)))).await;
    // The others were polled twice, and the second poll must not make a new random decision.
    let rejected = calls.into_iter().flatten().map(rejection).count();
    assert!((80..97).contains(&rejected), "{rejected}");
}

#[tokio::test(start_paused = true)]
async fn stack_passes_on_a_classifier_that_is_set_later() {
    let by = |_: Result<&Response, &BoxError>| Outcome::Failure(Failure::overload());
    let stack = Stack::plain_client("peer").throttle(config()).classify(by);
    let stack = stack.retry(1).without_breaker().own_error().build();
    let peer = Peer::default();
    let client = stack.unwrap().service(peer.service());
    for _ in 0..100 {
        drop(get(&client).await);
    }
    assert!(peer.requests() < 70);
}

#[test]
fn setting_out_of_range_is_named() {
    for (config, field) in [
        (config().accept_ratio(Ratio::ZERO), "accept_ratio"),
        (config().accept_ratio(Ratio::ONE), "accept_ratio"),
        (config().max_rejected(Ratio::ONE), "max_rejected"),
        (config().padding(0), "padding"),
        (config().window(Duration::ZERO), "window"),
        (config().window(3600 * SECOND + NS), "window"),
    ] {
        assert_eq!(config.validate().unwrap_err().field(), field);
    }
}
