//! A builder's methods neither drop a layer nor change another stack.

use std::convert::Infallible;
use std::marker::PhantomData;

use axum::body::Body;
use http::{Request, Response};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::retry::RetryLayer;
use mainstay::stack::{HttpClient, HttpServer, Registry, Stack, StackBuilder, StackLayer};
use mainstay::timeout::TimeoutLayer;
use serde_json::json;
use test_support::SECOND;
use tower::util::MapRequestLayer;
use tower::{ServiceExt as _, service_fn};

use crate::backend::Step::Resets;
use crate::backend::{Backend, READ};
use crate::clients::{client, http_stack, status_of, transport};
use crate::ways_in::http_retry;

#[tokio::test(start_paused = true)]
async fn second_around_handler_goes_inside_the_first() {
    let stamp = |name: &'static str| {
        MapRequestLayer::new(move |mut request: Request<Body>| {
            request.headers_mut().append("stamp", name.parse().unwrap());
            request
        })
    };
    let handler = service_fn(async |request: Request<Body>| {
        let mut response = Response::new(Body::empty());
        *response.headers_mut() = request.headers().clone();
        Ok::<_, Infallible>(response)
    });
    let stack = Stack::server("shop")
        .around_handler(stamp("authentication"))
        .around_handler(stamp("audit"));
    let server = stack.build().unwrap().service(handler);
    let response = server.oneshot(Request::new(Body::empty())).await.unwrap();
    let stamps: Vec<_> = response.headers().get_all("stamp").iter().collect();
    assert_eq!(stamps, ["authentication", "audit"]);
}

/// The inherent constant hides the trait's, but only if `T` is `Clone`.
struct Type<T>(PhantomData<T>);

impl<T: Clone> Type<T> {
    const IS_CLONE: bool = true;
}

trait AnyType {
    const IS_CLONE: bool = false;
}

impl<T> AnyType for Type<T> {}

#[test]
fn stack_is_clone_but_its_builder_is_not() {
    let is_clone = [
        Type::<StackLayer<HttpClient>>::IS_CLONE,
        Type::<StackBuilder<HttpClient>>::IS_CLONE,
        Type::<StackBuilder<HttpServer>>::IS_CLONE,
    ];
    assert_eq!(is_clone, [true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn builders_from_one_function_keep_their_own_settings() {
    let backends = [Backend::new(&[Resets]), Backend::new(&[Resets])];
    let once = client(http_stack().retry(1), transport(&backends[0]));
    let often = client(http_stack().retry(5), transport(&backends[1]));
    status_of(&once, READ.http()).await;
    status_of(&often, READ.http()).await;
    assert_eq!(backends.map(|it| it.runs()), [1, 5]);
}

#[test]
fn setter_for_a_replaced_layer_fails_in_either_order() {
    let before = http_stack().retry(5).map_retry(|_| http_retry());
    let after = http_stack().map_retry(|_| http_retry()).retry(5);
    for stack in [before, after] {
        let error = stack.build().unwrap_err();
        assert_eq!(error.field(), "retry");
        assert!(error.to_string().contains("`map_*`"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn setter_for_a_layer_that_map_only_changes_applies() {
    let before = http_stack().retry(5).map_retry(RetryLayer::ignore_keys);
    let after = http_stack().map_retry(RetryLayer::ignore_keys).retry(5);
    for stack in [before, after] {
        let backend = Backend::new(&[Resets]);
        status_of(&client(stack, transport(&backend)), READ.http()).await;
        assert_eq!(backend.runs(), 5);
    }
}

#[test]
fn replaced_layer_takes_settings_only_after_part() {
    let off = BreakerConfig::default().enabled(false);
    for is_registered in [false, true] {
        let shared = BreakerLayer::http("bank", BreakerConfig::default()).unwrap();
        let registry = Registry::new();
        let mut stack = http_stack().registry(&registry);
        if is_registered {
            stack = stack.part(shared.handle());
        }
        let stack = stack.map_breaker(|_| shared.clone()).build().unwrap();
        assert_eq!(stack.handle().breaker().is_some(), is_registered);

        let from_file = registry.apply(json!({ "till": { "breaker": { "min_calls": 7 } } }));
        assert_eq!(from_file.is_ok(), is_registered);
        let from_handle = stack.handle().reconfigure([off.clone().into()]);
        assert_eq!(from_handle.is_ok(), is_registered);
        let is_changed = shared.handle().config() != BreakerConfig::default();
        assert_eq!(is_changed, is_registered);
    }
}

#[test]
fn defaults_derive_from_the_settings_of_the_new_layer() {
    let breaker_of = |stack: StackBuilder<HttpClient>| {
        let stack = stack.build().unwrap();
        format!("{:?}", stack.handle().breaker().unwrap().config())
    };
    let limit = 100 * SECOND;
    let timeout = TimeoutLayer::http("till", limit).unwrap();
    let replaced = breaker_of(Stack::client("till").map_timeout(|_| timeout));
    assert_eq!(replaced, breaker_of(Stack::client("till").timeout(limit)));
    assert_ne!(replaced, breaker_of(Stack::client("till")));
}

#[test]
fn part_with_the_stacks_own_layer_changes_nothing() {
    let mut own = None;
    let stack = http_stack().map_breaker(|breaker| {
        own = Some(breaker.handle());
        breaker
    });
    let stack = stack.part(own.unwrap()).build().unwrap();
    let usual = http_stack().build().unwrap();
    assert_eq!(stack.handle().parts().len(), usual.handle().parts().len());
}
