//! Single cases for layers that are off, with their strictest settings and HTTP requests. They also
//! cover the layers for bodies, headers and leaders, which the random traffic does not have.

use std::convert::Infallible;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::coordination::{
    LeaderConfig, LeaderLayer, ManualSeat, Timing, TimingConfig, TokioClock,
};
use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer,
};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::trace::{NormalizeTraceLayer, TraceClientLayer, TraceConfig, TraceServerLayer};
use mainstay::{Deadline, Error, error};
use test_support::MS;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

type Client = BoxCloneSyncService<Request<()>, Response<()>, Error<Infallible>>;

/// A service that fails after 50 ms.
fn failing() -> Client {
    let fails = service_fn(async |_: Request<()>| {
        tokio::time::sleep(50 * MS).await;
        let mut response = Response::new(());
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        Ok(response)
    });
    Client::new(error::layer().layer(fails))
}

/// Makes a service around `failing` with each layer alone, turned off, and with its strictest
/// settings.
fn layers() -> Result<Vec<(&'static str, Client)>, BoxError> {
    let timeout = TimeoutConfig::from(MS).enabled(false);
    let retry = RetryConfig::default().enabled(false);
    let breaker = BreakerConfig::default().min_calls(1).enabled(false);
    let bulkhead = BulkheadConfig::from(1).enabled(false);
    let rate = RateConfig::from(Rate::per_day(1)).enabled(false);
    let quota = QuotaConfig::from(Rate::per_day(1)).enabled(false);
    let bodies = BodyTimeoutConfig::from(MS).total(MS).enabled(false);
    let server = DeadlineServerConfig::default().max(MS).enabled(false);
    let client = DeadlineClientConfig::default().max(6 * MS).enabled(false);
    let with_body = failing().map_response(|response| response.map(|()| String::new()));
    let bodies = BodyTimeoutLayer::new("off", bodies)?.layer(with_body);
    Ok(vec![
        (
            "timeout",
            Client::new(TimeoutLayer::http("off", timeout)?.layer(failing())),
        ),
        (
            "retry",
            Client::new(RetryLayer::http("off", retry)?.layer(failing())),
        ),
        (
            "breaker",
            Client::new(BreakerLayer::http("off", breaker)?.layer(failing())),
        ),
        (
            "bulkhead",
            Client::new(BulkheadLayer::http("off", bulkhead)?.layer(failing())),
        ),
        (
            "rate",
            Client::new(RateLayer::http("off", rate)?.layer(failing())),
        ),
        (
            "quota",
            Client::new(QuotaLayer::http("off", quota)?.layer(failing())),
        ),
        (
            "body timeout",
            Client::new(bodies.map_response(|response| response.map(drop))),
        ),
        (
            "deadline server",
            Client::new(DeadlineServerLayer::new("off", server)?.layer(failing())),
        ),
        (
            "deadline client",
            Client::new(DeadlineClientLayer::new("off", client)?.layer(failing())),
        ),
    ])
}

/// The same for layers that a stack does not have, or that only carry context.
fn further_layers() -> Result<Vec<(&'static str, Client)>, BoxError> {
    // All requests have the same key.
    let keys = ByMessageId::new(|_: &Request<()>| Some("key"));
    let store = MemoryStore::new(MemoryStoreConfig::default())?;
    let config = IdempotencyConfig::default().executions(1).enabled(false);
    let once = IdempotencyLayer::new("off", config, keys, DoneOnly::new(), store)?;
    let follower = ManualSeat::new(Timing::new(TimingConfig::default())?, TokioClock::new());
    let leader = LeaderLayer::new("off", follower, LeaderConfig::default().enabled(false))?;
    let server = TraceServerLayer::new("off");
    let client = TraceClientLayer::new("off");
    let normalize = NormalizeTraceLayer::new("off");
    for handle in [server.handle(), client.handle(), normalize.handle()] {
        handle.reconfigure(TraceConfig::default().enabled(false))?;
    }
    Ok(vec![
        (
            "idempotency",
            Client::new(once.single_tenant().layer(failing())),
        ),
        ("leader", Client::new(leader.layer(failing()))),
        ("trace server", Client::new(server.layer(failing()))),
        ("trace client", Client::new(client.layer(failing()))),
        ("trace normalize", Client::new(normalize.layer(failing()))),
    ])
}

#[tokio::test(start_paused = true)]
async fn layer_that_is_off_neither_ends_nor_retries_calls() -> Result<(), BoxError> {
    for (layer, client) in layers()?.into_iter().chain(further_layers()?) {
        for deadline in [Deadline::NEVER, Deadline::within(Duration::ZERO)] {
            for _ in 0..3 {
                let calls = [(); 4].map(|()| client.clone().oneshot(Request::new(())));
                let start = tokio::time::Instant::now();
                let results = deadline.scope(futures::future::join_all(calls)).await;
                assert_eq!(start.elapsed(), 50 * MS, "{layer}");
                for result in results {
                    let status = result.map(|response| response.status());
                    assert_eq!(
                        status.ok(),
                        Some(StatusCode::SERVICE_UNAVAILABLE),
                        "{layer}"
                    );
                }
            }
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn bulkhead_limits_exactly_when_it_is_on_again() -> Result<(), BoxError> {
    let layer = BulkheadLayer::http("peer", BulkheadConfig::from(2).enabled(false))?;
    let client = layer.layer(failing());
    let calls = [(); 3].map(|()| tokio::spawn(client.clone().oneshot(Request::new(()))));
    tokio::time::sleep(MS).await;
    layer.handle().reconfigure(2)?;
    assert_eq!(layer.handle().in_flight(), 3);
    assert!(
        client.clone().oneshot(Request::new(())).await.is_err(),
        "three of two are in flight"
    );
    for call in calls {
        call.await??;
    }
    assert_eq!(layer.handle().in_flight(), 0);
    client.oneshot(Request::new(())).await?;
    Ok(())
}

#[test]
fn breaker_keeps_its_state_until_it_is_turned_off() -> Result<(), BoxError> {
    let handle = BreakerLayer::http("peer", BreakerConfig::default())?.handle();
    handle.force_open();
    handle.reconfigure(BreakerConfig::default().min_calls(7))?;
    assert_eq!(handle.state(), State::ForcedOpen);
    handle.reconfigure(BreakerConfig::default().enabled(false))?;
    assert_eq!(handle.state(), State::Disabled);
    handle.reconfigure(BreakerConfig::default())?;
    assert_eq!(handle.state(), State::Closed);
    Ok(())
}
