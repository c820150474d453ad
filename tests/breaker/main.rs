//! Tests of the breaker's public API, on a paused clock.

mod bursts;
mod config_serde;
mod deadlines;
mod extra_probe;
mod half_open;
mod handle;
mod hangs;
mod http_warning;
mod log;
mod low_traffic;
mod not_ready;
mod opening;
mod outage_detection;
mod outer_timeout;
mod quiet_outage;
mod ramp;
mod readiness;
mod second_outage;
mod settle;
mod telemetry;
mod textbook;
mod unfinished_calls;

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use mainstay::breaker::{Breaker, BreakerConfig, BreakerHandle, BreakerLayer, OnPushback};
use mainstay::test_util::{Act, Probe};
use mainstay::{Executed, Kind, Ratio, Rejection, StackError};
use test_support::SECOND;
use tower::{BoxError, Layer, Service, ServiceExt};

/// A service that runs the `Act` in each request.
#[derive(Clone, Copy, Debug, Default)]
struct Upstream;

type ResponseFuture = BoxFuture<'static, Result<(), BoxError>>;

impl Service<Act> for Upstream {
    type Response = ();
    type Error = BoxError;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, act: Act) -> ResponseFuture {
        let mut probe = Probe::default();
        probe.watch().play([act]);
        let ready = probe.poll_ready(&mut Context::from_waker(Waker::noop()));
        assert!(ready.is_ready());
        let response = probe.call(());
        Box::pin(async { response.await.map(drop).map_err(|_| "failed".into()) })
    }
}

type Guarded = Breaker<Upstream>;

/// Round numbers, independent of the defaults, and no jitter, so that durations are exact.
fn config() -> BreakerConfig {
    BreakerConfig::default()
        .failure_ratio(Ratio::percent(50).unwrap())
        .open_base(5 * SECOND)
        .open_max(300 * SECOND)
        .jitter(Ratio::ZERO)
        .pushback(OnPushback::Trip)
        .probes(5)
        .probe_successes(3)
        .overdue_factor(0)
}

fn breaker(config: BreakerConfig) -> (Guarded, BreakerHandle) {
    let layer = BreakerLayer::new("upstream", config).expect("valid");
    (layer.layer(Upstream), layer.handle())
}

/// Makes one call on a separate clone, as servers do.
async fn call(service: &Guarded, act: Act) -> Result<(), BoxError> {
    service.clone().oneshot(act).await
}

/// Starts a call and polls it once, so that it is in flight.
async fn begin(service: &Guarded, act: Act) -> tokio::task::JoinHandle<Result<(), BoxError>> {
    let call = tokio::spawn(service.clone().oneshot(act));
    tokio::task::yield_now().await;
    call
}

async fn calls(service: &Guarded, count: usize, act: Act) {
    for _ in 0..count {
        let _ = call(service, act).await;
    }
}

/// Makes a call that an open circuit must reject, and returns the rejection.
async fn rejected(service: &Guarded) -> Rejection {
    let error = call(service, Act::answer())
        .await
        .expect_err("the circuit is open");
    let rejection = error.rejection().expect("a rejection").clone();
    assert_eq!(rejection.kind(), Kind::CircuitOpen);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.layer(), "upstream");
    rejection
}

async fn advance(time: Duration) {
    tokio::time::advance(time).await;
}
