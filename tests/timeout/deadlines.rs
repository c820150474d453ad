//! Deadlines: earlier or later than the limit, or passed.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use mainstay::test_util::Act;
use mainstay::{Deadline, Executed, Kind};
use test_support::{SECOND, rejection};
use tokio::time::{Instant, advance};
use tower::{Service, ServiceExt};

use super::{call, over_probe};

#[tokio::test(start_paused = true)]
async fn earlier_of_limit_and_deadline_ends_call() {
    for (deadline, kind, limit) in [
        (SECOND / 2, Kind::DeadlineExceeded, SECOND / 2),
        (SECOND, Kind::DeadlineExceeded, SECOND),
        (2 * SECOND, Kind::Timeout, SECOND),
        (Duration::MAX, Kind::Timeout, SECOND),
    ] {
        let (mut service, watch, _) = over_probe(SECOND);
        watch.otherwise(Act::hang());
        let call = call(&mut service, &watch);
        let rejection = rejection(Deadline::within(deadline).scope(call).await);
        assert_eq!(rejection.kind(), kind, "{deadline:?}");
        assert_eq!(rejection.executed(), Executed::Unknown);
        assert_eq!(
            rejection.limit_and_elapsed().unwrap().0,
            limit,
            "{deadline:?}"
        );
        assert_eq!(watch.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn passed_deadline_rejects_before_inner_call() {
    let (mut service, watch, _) = over_probe(SECOND);
    for deadline in [
        Deadline::within(Duration::ZERO),
        Deadline::at(Instant::now()),
    ] {
        advance(Duration::from_nanos(1)).await;
        let rejection = rejection(deadline.scope(call(&mut service, &watch)).await);
        assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
        assert_eq!(rejection.executed(), Executed::No);
    }
    assert_eq!(watch.calls(), 0);
    assert_eq!(watch.alive().requests(), 0);
}

#[tokio::test(start_paused = true)]
async fn deadline_is_read_when_call_is_made() {
    let (mut service, watch, _) = over_probe(SECOND);
    watch.otherwise(Act::hang());
    service.ready().await.unwrap();
    let deadline = Deadline::within(SECOND / 2);
    let call = deadline.scope(poll_fn(|_| Poll::Ready(service.call(watch.request()))));
    let call = call.await;
    // The call is polled outside the scope, as in a spawned task.
    assert_eq!(
        rejection(tokio::spawn(call).await.unwrap()).kind(),
        Kind::DeadlineExceeded
    );
}
