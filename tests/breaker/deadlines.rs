//! Calls whose deadline has passed.

use futures::FutureExt;
use mainstay::Deadline;
use mainstay::breaker::{Cancelled, State};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use test_support::{MS, SECOND};
use tower::limit::ConcurrencyLimit;

use super::*;

async fn too_late(service: &Guarded) -> Rejection {
    let late = Deadline::within(Duration::ZERO).scope(call(service, Act::answer()));
    let error = late.await.expect_err("the deadline has passed");
    error.rejection().expect("the breaker rejects it").clone()
}

#[tokio::test(start_paused = true)]
async fn expired_call_is_rejected_and_not_counted() {
    let (service, handle) = breaker(config());
    let rejection = too_late(&service).await;
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(handle.snapshot().calls(), 0);

    let in_time = Deadline::within(MS).scope(call(&service, Act::answer()));
    in_time.await.expect("there is time left");
    assert_eq!(handle.snapshot().calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn expired_call_releases_inner_permit() {
    let layer = BreakerLayer::new("upstream", config()).expect("valid");
    let mut service = layer.layer(ConcurrencyLimit::new(Upstream, 1));
    let mut other = service.clone();
    service.ready().await.expect("it has the only permit");
    let late = Deadline::within(Duration::ZERO).scope(async { service.call(Act::answer()).await });
    late.await.expect_err("the deadline has passed");
    let ready = other.ready().now_or_never();
    assert!(ready.is_some(), "an idle instance holds the permit");
}

#[tokio::test(start_paused = true)]
async fn expired_call_does_not_become_a_probe() {
    let (service, handle) = breaker(config());
    calls(&service, 20, Act::fail()).await;
    assert_eq!(too_late(&service).await.kind(), Kind::DeadlineExceeded);
    advance(5 * SECOND).await;
    for _ in 0..9 {
        assert_eq!(too_late(&service).await.kind(), Kind::DeadlineExceeded);
    }
    assert_eq!(handle.state(), State::Open, "no probe was admitted");
    calls(&service, 3, Act::answer()).await;
    assert_eq!(handle.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn call_ended_by_its_deadline_counts_as_cancelled() {
    for (cancelled, state) in [
        (Cancelled::Ignore, State::Closed),
        (Cancelled::Failure, State::Open),
        (Cancelled::FailureAfter(SECOND), State::Open),
        (Cancelled::FailureAfter(2 * SECOND), State::Closed),
    ] {
        let config = config().cancelled(cancelled).min_calls(5);
        let layer = BreakerLayer::new("upstream", config).expect("valid");
        let limit = TimeoutConfig::default().limit(30 * SECOND);
        let timeout = TimeoutLayer::new("upstream", limit).expect("valid");
        let service = layer.layer(timeout.layer(Upstream));
        for _ in 0..5 {
            let call = service.clone().oneshot(Act::hang());
            let error = Deadline::within(SECOND)
                .scope(call)
                .await
                .expect_err("it hangs");
            let rejection = error.rejection().expect("the timeout ends it");
            assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
        }
        assert_eq!(layer.handle().state(), state, "{cancelled:?}");
    }
}
