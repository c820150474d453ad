//! The attempt in the context of the inner service, and nested retry layers.

use mainstay::retry::{Nested, RetryConfig, Stop};
use mainstay::{Attempt, Failure};
use test_support::MS;
use tower::{Layer, ServiceExt};

use crate::fixtures::*;
use crate::stops::stops;

fn quick() -> RetryConfig {
    exact().base_delay(MS)
}

#[tokio::test(start_paused = true)]
async fn inner_service_sees_its_attempt_and_the_last_failure() {
    let steps = [respond(Failure::overload()), fail(), OK];
    let server = Server::new(steps);
    let service = layer(quick().attempts(5)).layer(server.handle());
    service.oneshot(Request::default()).await.unwrap();
    let first = Attempt::first(5);
    let second = first.next(Failure::overload());
    let third = second.next(Failure::transient());
    let seen: Vec<_> = server
        .state()
        .seen
        .iter()
        .map(|seen| seen.attempt)
        .collect();
    assert_eq!(seen, [first, second, third].map(Some));
    assert_eq!((third.number(), third.max()), (3, 5));
    assert_eq!(Attempt::current(), None, "restored after the call");
}

#[tokio::test(start_paused = true)]
async fn nested_layers_do_not_multiply_attempts() {
    let server = Server::failing();
    let layers = [(); 3].map(|()| layer(quick()));
    let [outer, middle, inner] = &layers;
    let service = outer.layer(middle.layer(inner.layer(server.handle())));
    for calls in [3, 6] {
        service
            .clone()
            .oneshot(Request::default())
            .await
            .unwrap_err();
        assert_eq!(server.calls(), calls);
    }
    assert_eq!(stops(&outer.handle()), [(Stop::Attempts, 2)]);
    for passed_through in [middle, inner] {
        assert_eq!(stops(&passed_through.handle()), [(Stop::Nested, 6)]);
        assert_eq!(passed_through.handle().snapshot().further_attempts(), 0);
    }
    let numbers: Vec<_> = server
        .state()
        .seen
        .iter()
        .map(|seen| seen.attempt.unwrap().number())
        .collect();
    assert_eq!(numbers, [1, 2, 3, 1, 2, 3], "set by the outermost layer");
}

#[tokio::test(start_paused = true)]
async fn nested_layer_retries_if_configured() {
    let server = Server::failing();
    let inner = layer(quick().nested(Nested::Retry));
    let service = layer(quick()).layer(inner.layer(server.handle()));
    service.oneshot(Request::default()).await.unwrap_err();
    assert_eq!(server.calls(), 9);
}

#[tokio::test(start_paused = true)]
async fn inner_layer_retries_if_outer_has_one_attempt() {
    let server = Server::failing();
    let inner = layer(quick());
    let service = layer(quick().attempts(1)).layer(inner.layer(server.handle()));
    service.oneshot(Request::default()).await.unwrap_err();
    assert_eq!(server.calls(), 3);
    assert_eq!(stops(&inner.handle()), [(Stop::Attempts, 1)]);
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_in_one_task_are_not_nested() {
    let server = Server::new([Step::Slow(MS, mainstay::Outcome::Success)]);
    let layer = layer(quick());
    let call = || layer.layer(server.handle()).oneshot(Request::default());
    let (one, two) = futures::join!(call(), call());
    assert!(one.is_ok() && two.is_ok());
    assert_eq!(stops(&layer.handle()), []);
}
