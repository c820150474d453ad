//! The deadline layers together with other layers.

use std::assert_matches;
use std::num::NonZeroU32;
use std::time::Duration;

use futures::FutureExt;
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig};
use mainstay::retry::{Jitter, RetryConfig, RetryLayer};
use mainstay::test_util::{Act, Stepper};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Deadline, Error, Executed, Kind};
use test_support::{MS, Message, SECOND, rejection};
use tokio::time::Instant;
use tower::{ServiceBuilder, ServiceExt};

use crate::fixtures::{call, client, millis, recording_probe, server};

fn retry(base: Duration) -> RetryLayer {
    let config = RetryConfig::default().base_delay(base).jitter(Jitter::None);
    RetryLayer::new("db", config).unwrap()
}

#[tokio::test(start_paused = true)]
async fn time_left_is_computed_for_each_attempt() {
    let (inner, watch, log) = recording_probe();
    watch.play([Act::fail(), Act::fail(), Act::answer()]);
    let service = ServiceBuilder::new()
        .layer(retry(20 * MS))
        .layer(client(DeadlineClientConfig::default()))
        .service(inner);
    let called = call(&service, Message::default());
    Deadline::within(250 * MS).scope(called).await.unwrap();
    let seen = log.all();
    let sent: Vec<_> = seen.iter().map(|seen| seen.message.fields()[0].1).collect();
    assert_eq!(sent, ["245", "225", "185"]);
}

#[tokio::test(start_paused = true)]
async fn backoff_longer_than_the_time_left_is_not_started() {
    for (base, calls, left) in [(80 * MS, 1, 80 * MS), (79 * MS, 2, 85 * MS)] {
        let (inner, watch, _) = recording_probe();
        watch.otherwise(Act::fail());
        let service = ServiceBuilder::new()
            .layer(retry(base))
            .layer(client(DeadlineClientConfig::default()))
            .service(inner);
        let started = Instant::now();
        let called = call(&service, Message::default());
        let result = Deadline::within(left).scope(called).await;
        assert_matches!(result, Err(Error::Inner(_)));
        assert_eq!(watch.calls(), calls);
        assert!(started.elapsed() < left, "{:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn client_rejection_is_not_retried() {
    let (inner, watch, _) = recording_probe();
    let service = ServiceBuilder::new()
        .layer(retry(MS))
        .layer(client(DeadlineClientConfig::default()))
        .service(inner);
    let started = Instant::now();
    let called = call(&service, Message::default());
    let rejection = rejection(Deadline::within(5 * MS).scope(called).await);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!((watch.calls(), started.elapsed()), (0, Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn breaker_counts_slow_callees_and_not_late_callers() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::hang());
    let once = BreakerConfig::default().consecutive_failures(NonZeroU32::MIN);
    let breaker = BreakerLayer::new("db", once).unwrap();
    let handle = breaker.handle();
    let service = ServiceBuilder::new()
        .layer(breaker)
        .layer(client(DeadlineClientConfig::default().max(SECOND)))
        .service(inner);
    for _ in 0..100 {
        let nothing_left = Deadline::within(5 * MS).scope(call(&service, Message::default()));
        assert_eq!(rejection(nothing_left.await).executed(), Executed::No);
        let too_little = Deadline::within(20 * MS).scope(call(&service, Message::default()));
        assert_eq!(rejection(too_little.await).kind(), Kind::DeadlineExceeded);
    }
    assert_eq!((handle.state(), watch.calls()), (State::Closed, 100));

    let own = rejection(call(&service, Message::default()).await);
    assert_eq!(own.kind(), Kind::Timeout);
    assert_eq!(handle.state(), State::Open, "the callee had a full second");
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_the_wait_for_a_bulkhead_permit() {
    let (inner, watch, _) = recording_probe();
    watch.otherwise(Act::hang());
    let config = BulkheadConfig::default().concurrency(1).queue(1);
    let bulkhead = BulkheadLayer::new("api", config).unwrap();
    let handle = bulkhead.handle();
    let service = ServiceBuilder::new()
        .layer(server(DeadlineServerConfig::default()))
        .layer(bulkhead)
        .service(inner);
    let mut runs = Stepper::new(service.clone().oneshot(millis(900)));
    assert!(runs.step().is_pending());
    let started = Instant::now();
    let waits = rejection(call(&service, millis(50)).await);
    assert_eq!(waits.kind(), Kind::DeadlineExceeded);
    assert!((50 * MS..=51 * MS).contains(&started.elapsed()));
    assert_eq!((handle.waiting(), handle.in_flight()), (0, 1));
    assert_eq!(watch.calls(), 1);

    // The next call takes the queue slot, and then the permit when the first call ends.
    watch.otherwise(Act::answer());
    let next = call(&service, millis(900));
    assert!(futures::join!(runs.finish(), next).1.is_ok());
}

#[tokio::test(start_paused = true)]
async fn timeout_uses_an_earlier_deadline() {
    for (left, kind, ends) in [
        (50 * MS, Kind::DeadlineExceeded, 50 * MS),
        (500 * MS, Kind::Timeout, 200 * MS),
    ] {
        let (inner, watch, _) = recording_probe();
        watch.otherwise(Act::hang());
        let limit = TimeoutConfig::default().limit(200 * MS);
        let service = ServiceBuilder::new()
            .layer(server(DeadlineServerConfig::default()))
            .layer(TimeoutLayer::new("handler", limit).unwrap())
            .service(inner);
        let started = Instant::now();
        let rejection = rejection(call(&service, millis(left.as_millis())).await);
        assert_eq!(rejection.kind(), kind);
        assert!((ends..=ends + MS).contains(&started.elapsed()));
    }
}

#[tokio::test(start_paused = true)]
async fn admitted_expired_request_passes_the_inner_layers() {
    let (inner, watch, _) = recording_probe();
    let late = DeadlineServerConfig::default().refusals_max(mainstay::Ratio::ZERO);
    let bulkhead = BulkheadLayer::new("api", BulkheadConfig::default()).unwrap();
    let service = ServiceBuilder::new()
        .layer(server(late))
        .layer(bulkhead)
        .layer(retry(MS))
        .layer(client(DeadlineClientConfig::default()))
        .service(inner);
    assert!(call(&service, millis(0)).now_or_never().unwrap().is_ok());
    assert_eq!(watch.calls(), 1);
}
