//! The readiness of the inner service: when it is polled, and when its permits are released.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};

use futures::FutureExt as _;
use mainstay::breaker::{BreakerLayer, State};
use test_support::SECOND;
use tower::limit::ConcurrencyLimit;

use super::*;

/// A service that is never ready and counts the polls.
#[derive(Clone, Debug, Default)]
struct NeverReady {
    polls: Arc<AtomicU32>,
}

impl Service<Act> for NeverReady {
    type Response = ();
    type Error = BoxError;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.polls.fetch_add(1, Ordering::Relaxed);
        Poll::Pending
    }

    fn call(&mut self, _: Act) -> ResponseFuture {
        panic!("called without being ready")
    }
}

type Limited = Breaker<ConcurrencyLimit<Upstream>>;

/// A breaker over a service that admits one call at a time.
fn limited() -> (Limited, BreakerHandle) {
    let layer = BreakerLayer::new("upstream", config()).unwrap();
    let inner = ConcurrencyLimit::new(Upstream, 1);
    (layer.layer(inner), layer.handle())
}

/// Checks that the permit is free: a call on another clone gets it immediately.
fn assert_free(service: &Limited) {
    let answer = service.clone().oneshot(Act::answer()).now_or_never();
    assert!(answer.expect("the permit is free").is_ok());
}

#[tokio::test(start_paused = true)]
async fn open_circuit_does_not_poll_inner_service() {
    let layer = BreakerLayer::new("upstream", config()).unwrap();
    let inner = NeverReady::default();
    let mut service = layer.layer(inner.clone());
    layer.handle().force_open();
    for _ in 0..3 {
        let ready = service.ready().now_or_never();
        let call = ready.expect("ready to reject").unwrap().call(Act::answer());
        let error = call.await.unwrap_err();
        assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
    }
    assert_eq!(inner.polls.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn unpolled_inner_service_is_not_called_after_closing() {
    let layer = BreakerLayer::new("upstream", config()).unwrap();
    let mut service = layer.layer(NeverReady::default());
    layer.handle().force_open();
    service.ready().await.unwrap();
    layer.handle().reset();
    let error = service.call(Act::answer()).await.unwrap_err();
    let rejection = error.rejection().unwrap();
    assert_eq!(rejection.kind(), Kind::CircuitOpen);
    assert_eq!(rejection.retry_after(), Some(Duration::ZERO));
    assert!(
        service.ready().now_or_never().is_none(),
        "polls the inner service again"
    );
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_measured_when_rejection_was_prepared() {
    let (mut service, handle) = breaker(config());
    let mut after = async |first: &dyn Fn(), wait: Duration, then: &dyn Fn()| {
        first();
        service.ready().await.unwrap();
        advance(wait).await;
        then();
        let error = service.call(Act::answer()).await.unwrap_err();
        error.rejection().unwrap().retry_after()
    };
    let open = || handle.open_for(5 * SECOND);
    let nothing = || {};
    assert_eq!(
        after(&open, Duration::ZERO, &nothing).await,
        Some(5 * SECOND)
    );
    // The remaining time of the observation, even if part of it or all of it has passed since.
    assert_eq!(after(&open, 2 * SECOND, &nothing).await, Some(5 * SECOND));
    assert_eq!(after(&open, 7 * SECOND, &nothing).await, Some(5 * SECOND));
    // A new open duration makes the observed time useless, so the clock is read again.
    let longer = || handle.open_for(8 * SECOND);
    assert_eq!(after(&open, 3600 * SECOND, &longer).await, Some(8 * SECOND));
    // The clock was not read for a circuit that is open until a reset.
    let force = || handle.force_open();
    assert_eq!(after(&force, 2 * SECOND, &nothing).await, None);
    assert_eq!(after(&force, 2 * SECOND, &open).await, Some(5 * SECOND));
    // The observed time is also not used after a change to another state.
    assert_eq!(after(&open, 2 * SECOND, &force).await, None);
    let reset = || handle.reset();
    assert_eq!(after(&open, 2 * SECOND, &reset).await, Some(Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn reused_instance_sends_probes_after_open_duration() {
    let (mut service, handle) = breaker(config());
    for _ in 0..20 {
        let _ = service.ready().await.unwrap().call(Act::fail()).await;
    }
    assert!(
        service
            .ready()
            .await
            .unwrap()
            .call(Act::answer())
            .await
            .is_err()
    );
    advance(5 * SECOND).await;
    for _ in 0..3 {
        assert!(
            service
                .ready()
                .await
                .unwrap()
                .call(Act::answer())
                .await
                .is_ok()
        );
    }
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn rejected_call_releases_inner_permit() {
    let (service, handle) = limited();
    let mut idle = service.clone();
    idle.ready().await.unwrap();
    handle.force_open();
    assert!(idle.call(Act::answer()).await.is_err());
    handle.reset();
    assert_free(&service);
    drop(idle);
}

#[tokio::test(start_paused = true)]
async fn open_circuit_releases_inner_permit_on_poll_ready() {
    let (service, handle) = limited();
    let mut idle = service.clone();
    idle.ready().await.unwrap();
    handle.force_open();
    idle.ready().await.unwrap();
    handle.reset();
    assert_free(&service);
    drop(idle);
}

#[tokio::test(start_paused = true)]
async fn opening_wakes_waiting_task_and_frees_its_queue_slot() {
    let (service, handle) = limited();
    let busy = tokio::spawn(service.clone().oneshot(Act::hang()));
    tokio::task::yield_now().await;
    let mut idle = service.clone();
    let waiting = tokio::spawn(async move {
        idle.ready().await.unwrap();
        idle
    });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    handle.force_open();
    let idle = waiting.await.unwrap();
    busy.abort();
    assert!(busy.await.unwrap_err().is_cancelled());
    handle.reset();
    assert_free(&service);
    drop(idle);
}

#[tokio::test(start_paused = true)]
async fn ready_callers_beyond_probe_limit_release_permits() {
    let layer = BreakerLayer::new("upstream", config().probes(1).probe_successes(1)).unwrap();
    let service = layer.layer(ConcurrencyLimit::new(Upstream, 3));
    layer.handle().open_for(SECOND);
    advance(SECOND).await;
    let mut callers = [(); 3].map(|()| service.clone());
    for caller in &mut callers {
        caller.ready().await.unwrap();
    }
    let [first, second, third] = &mut callers;
    let probe = first.call(Act::hang());
    for rejected in [second, third] {
        let error = rejected.call(Act::answer()).await.unwrap_err();
        assert_eq!(error.rejection().unwrap().kind(), Kind::CircuitOpen);
    }
    drop(probe);
    layer.handle().reset();
    let free = [(); 3].map(|()| service.clone().oneshot(Act::hang()));
    let mut free = free.map(Box::pin);
    for call in &mut free {
        assert!(call.as_mut().now_or_never().is_none());
    }
    assert!(
        service.clone().ready().now_or_never().is_none(),
        "all three permits are in use"
    );
    drop(callers);
}

#[tokio::test(start_paused = true)]
async fn responses_and_errors_pass_through_unchanged() {
    let (service, _) = breaker(config());
    assert!(call(&service, Act::answer()).await.is_ok());
    let error = call(&service, Act::fail()).await.unwrap_err();
    assert_eq!(error.to_string(), "failed");
    assert!(error.rejection().is_none());
}
