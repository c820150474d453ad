//! An authentication that runs after the idempotency layer, whose scope needs its result.

use axum::extract::Request;
use axum::routing::post;
use axum::{Extension, Router};
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer};
use test_support::Events;

use crate::fixtures::{alone, assert_silent, assert_warned, keyed, send, store};

#[tokio::test(start_paused = true)]
async fn scope_that_finds_no_user_warns_once_of_the_order() {
    let _alone = alone().await;
    let events = Events::capture();
    let keys = IdempotencyLayer::http("shop", IdempotencyConfig::at_most_once(), store());
    let user = |request: &Request| request.extensions().get::<&str>().copied();
    let (keys, authenticate) = (route(keys.unwrap().scope(user)), Extension("acme"));
    let routes = Router::new().route("/", post(async || ()));

    let right = routes.clone().layer(keys.clone()).layer(authenticate);
    assert_eq!(send(&right, keyed("/", 1)).await, 200);
    assert_silent(&events);

    let wrong = routes.layer(authenticate).layer(keys);
    for key in 2..4 {
        assert_eq!(send(&wrong, keyed("/", key)).await, 400);
        assert_warned(&events, &["has no scope", "name=shop", "put it outside"]);
    }
}
