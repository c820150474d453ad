//! Calls that wait for their turn.

use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{join_all, lazy};
use mainstay::rate::{Rate, RateConfig, RateLayer};
use mainstay::test_util::{Probe, Readiness, Stepper};
use mainstay::{Deadline, Error, Kind, error};
use test_support::{MS, SECOND, rejection};
use tokio::time::{Instant, advance};
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::{layer, order, pass, rejected, service};

fn one_a_second(max_wait: Duration) -> RateConfig {
    RateConfig::from(Rate::per_second(1)).max_wait(max_wait)
}

#[tokio::test(start_paused = true)]
async fn calls_wait_in_order_and_no_longer_than_allowed() {
    let service = service(&layer(one_a_second(3 * SECOND)));
    let began = Instant::now();
    let calls = (0..6).map(|number| {
        let call = service.clone().oneshot(order(1));
        async move { (number, call.await.is_ok(), began.elapsed()) }
    });
    let ended = join_all(calls).await;
    let expected = [
        (0, true, Duration::ZERO),
        (1, true, SECOND),
        (2, true, 2 * SECOND),
        (3, true, 3 * SECOND),
        (4, false, Duration::ZERO),
        (5, false, Duration::ZERO),
    ];
    assert_eq!(ended, expected);
}

#[tokio::test(start_paused = true)]
async fn call_that_would_wait_past_its_deadline_is_rejected_at_once() {
    let service = service(&layer(one_a_second(Duration::MAX)));
    service
        .clone()
        .oneshot(order(1))
        .await
        .expect("the first passes");
    let began = Instant::now();
    let impatient = Deadline::within(SECOND).scope(service.clone().oneshot(order(1)));
    let limited = rejection(impatient.await);
    assert_eq!(
        (limited.kind(), limited.retry_after()),
        (Kind::RateLimited, Some(SECOND))
    );
    assert_eq!(began.elapsed(), Duration::ZERO);
    let patient = Deadline::within(SECOND + MS).scope(service.clone().oneshot(order(1)));
    patient.await.expect("its turn comes before its deadline");
    assert_eq!(began.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn caller_that_leaves_releases_its_turn() {
    let service = service(&layer(one_a_second(SECOND)));
    service
        .clone()
        .oneshot(order(1))
        .await
        .expect("the first passes");
    for _ in 0..10 {
        let mut call = Box::pin(service.clone().oneshot(order(1)));
        assert!((&mut call).now_or_never().is_none());
        assert_eq!(
            rejected(&service, order(1)).await.retry_after(),
            Some(2 * SECOND)
        );
        drop(call);
    }
    advance(SECOND).await;
    assert_eq!(
        service
            .clone()
            .oneshot(order(1))
            .now_or_never()
            .map(|passed| passed.is_ok()),
        Some(true)
    );
}

#[tokio::test(start_paused = true)]
async fn call_whose_turn_came_waits_for_the_inner_service() -> Result<(), BoxError> {
    let probe = Probe::new();
    let watch = probe.watch();
    let layer = RateLayer::new("desk", one_a_second(SECOND))?;
    let mut service = layer.layer(error::layer().layer(probe));
    service.ready().await?.call(watch.request()).await?;
    watch.readiness(Readiness::Pending);
    let call = Deadline::within(3 * SECOND);
    let call = call.scope(async { service.ready().await?.call(watch.request()).await });
    let mut call = Stepper::new(call);
    assert!(call.step().is_pending());
    advance(SECOND).await;
    assert!(call.step().is_pending() && watch.calls() == 1);
    watch.readiness(Readiness::Ready);
    call.finish().await?;
    assert_eq!((watch.calls(), watch.violations().len()), (2, 0));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn wait_for_the_inner_service_ends_at_the_deadline() -> Result<(), BoxError> {
    let probe = Probe::new();
    let watch = probe.watch();
    watch.readiness(Readiness::Pending);
    let service = RateLayer::new("desk", one_a_second(SECOND))?.layer(error::layer().layer(probe));
    let began = Instant::now();
    let call = Deadline::within(3 * SECOND).scope(service.oneshot(watch.request()));
    let late = rejection(call.await);
    assert_eq!(late.kind(), Kind::DeadlineExceeded);
    assert_eq!(late.limit_and_elapsed(), Some((3 * SECOND, 3 * SECOND)));
    assert_eq!((began.elapsed(), watch.calls()), (3 * SECOND, 0));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn waiting_calls_see_their_deadline_in_the_inner_service() -> Result<(), BoxError> {
    let layer = RateLayer::new("desk", one_a_second(SECOND))?;
    let reads = |()| ready(Ok::<_, Error<Infallible>>(Deadline::current()));
    let service = layer.layer(tower::service_fn(reads));
    service.clone().oneshot(()).await?;
    let deadline = Deadline::within(5 * SECOND);
    let call = deadline.scope(lazy(|_| service.clone().call(()))).await;
    assert_eq!(
        call.await?,
        Some(deadline),
        "although it is polled outside the scope"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn waits_keep_the_rate() {
    let service = service(&layer(
        RateConfig::from(Rate::per_second(100).burst(1)).max_wait(SECOND),
    ));
    let began = Instant::now();
    for _ in 0..100 {
        service
            .clone()
            .oneshot(order(1))
            .await
            .expect("its turn comes");
    }
    assert_eq!(began.elapsed(), 990 * MS);
    assert_eq!(
        pass(&service, order(2)).now_or_never(),
        None,
        "another key passes and then waits"
    );
}

#[tokio::test(start_paused = true)]
async fn full_queue_rejects_only_calls_that_would_wait() {
    let service = service(&layer(one_a_second(Duration::MAX).queue(3)));
    let call = |tenant| Box::pin(service.clone().oneshot(order(tenant)));
    for _ in 0..2 {
        let mut waiting = Vec::new();
        for tenant in 1..=3 {
            call(tenant).await.expect("the first passes");
            let mut next = call(tenant);
            assert!((&mut next).now_or_never().is_none());
            waiting.push(next);
        }
        call(4).await.expect("it does not wait");
        for _ in 0..2 {
            let full = rejected(&service, order(4)).await;
            assert_eq!(
                (full.kind(), full.retry_after()),
                (Kind::RateLimited, Some(SECOND))
            );
        }
        waiting.pop();
        call(4)
            .await
            .expect("a caller that has left frees its place");
        assert!(join_all(waiting).await.iter().all(Result::is_ok));
        advance(SECOND).await;
    }
}
