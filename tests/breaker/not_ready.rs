//! `not_ready_while_open`, for load balancers.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use mainstay::breaker::{BreakerConfig, BreakerLayer, State};
use mainstay::test_util::CountingWaker;
use test_support::{MS, SECOND};
use tokio::time::Instant;

use super::*;

fn balanced(config: BreakerConfig) -> (Guarded, BreakerHandle) {
    let layer = BreakerLayer::new("upstream", config).unwrap();
    let layer = layer.not_ready_while_open();
    (layer.layer(Upstream), layer.handle())
}

fn one_probe() -> BreakerConfig {
    config().probes(1).probe_successes(1)
}

/// Waits in a task until a clone is ready. The task returns how long that took.
async fn readiness(service: &Guarded) -> tokio::task::JoinHandle<Duration> {
    let mut service = service.clone();
    let waiting = tokio::spawn(async move {
        let began = Instant::now();
        service.ready().await.unwrap();
        began.elapsed()
    });
    tokio::task::yield_now().await;
    waiting
}

#[tokio::test(start_paused = true)]
async fn ready_again_when_open_duration_ends() {
    let (service, _handle) = balanced(config());
    calls(&service, 20, Act::fail()).await;
    assert_eq!(readiness(&service).await.await.unwrap(), 5 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn waiting_task_is_woken_once_at_open_duration_end() {
    let (mut service, handle) = balanced(config());
    handle.open_for(5 * SECOND);
    let waker = CountingWaker::new();
    let mut cx = Context::from_waker(waker.waker());
    assert!(service.poll_ready(&mut cx).is_pending());
    advance(4999 * MS).await;
    assert_eq!(waker.wakes(), 0);
    assert!(service.poll_ready(&mut cx).is_pending());
    advance(2 * MS).await;
    assert_eq!(waker.wakes(), 1);
    assert!(service.poll_ready(&mut cx).is_ready());
}

#[tokio::test(start_paused = true)]
async fn reset_wakes_waiting_task() {
    let (service, handle) = balanced(config());
    handle.force_open();
    let waiting = readiness(&service).await;
    advance(3600 * SECOND).await;
    assert!(!waiting.is_finished());
    handle.reset();
    assert_eq!(waiting.await.unwrap(), 3600 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn dropped_probe_wakes_waiting_task() {
    let (service, handle) = balanced(one_probe());
    handle.open_for(SECOND);
    advance(SECOND).await;
    let probe = begin(&service, Act::hang()).await;
    let waiting = readiness(&service).await;
    advance(10 * SECOND).await;
    assert!(!waiting.is_finished());
    probe.abort();
    assert_eq!(waiting.await.unwrap(), 10 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn successful_probe_wakes_waiting_task() {
    let (service, handle) = balanced(one_probe());
    handle.open_for(SECOND);
    advance(SECOND).await;
    let probe = begin(&service, Act::answer().after(3 * SECOND)).await;
    assert_eq!(readiness(&service).await.await.unwrap(), 3 * SECOND);
    assert!(probe.await.unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn hung_probe_delays_readiness_by_one_open_duration() {
    let (service, handle) = balanced(one_probe());
    handle.open_for(SECOND);
    advance(SECOND).await;
    let _hung = begin(&service, Act::hang()).await;
    let waited = readiness(&service).await.await.unwrap();
    assert_eq!(waited, 5 * SECOND);
    assert_eq!(handle.state(), State::HalfOpen);
}

struct Panics;

impl Wake for Panics {
    fn wake(self: Arc<Self>) {
        panic!("a waker that panics");
    }
}

#[tokio::test(start_paused = true)]
async fn panicking_waker_does_not_affect_dropped_probe() {
    let (service, handle) = balanced(one_probe());
    handle.open_for(SECOND);
    advance(SECOND).await;
    let probe = service.clone().ready().await.unwrap().call(Act::hang());
    let mut waits = service.clone();
    let waker = Waker::from(Arc::new(Panics));
    let mut cx = Context::from_waker(&waker);
    assert!(waits.poll_ready(&mut cx).is_pending());
    let mut watch = handle.watch();
    let mut changed = Box::pin(watch.changed());
    assert!(changed.as_mut().poll(&mut cx).is_pending());
    drop(probe);
    handle.force_open();
    assert_eq!(handle.state(), State::ForcedOpen);
}

#[tokio::test(start_paused = true)]
async fn call_is_rejected_if_circuit_opens_after_ready() {
    let (mut service, handle) = balanced(config());
    service.ready().await.unwrap();
    handle.force_open();
    let error = service.call(Act::answer()).await.unwrap_err();
    assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
}
