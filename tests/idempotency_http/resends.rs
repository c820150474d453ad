//! Callers that send many idempotency keys into an outage of the server.

use std::convert::Infallible;
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

use axum::Router;
use axum::middleware::map_request;
use axum::routing::post;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use http::{Request, StatusCode};
use mainstay::breaker::{BreakerConfig, State};
use mainstay::context::Field;
use mainstay::idempotency::IdempotencyKeyLayer;
use mainstay::stack::{Preset, Stack};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::{Layer as _, ServiceExt as _};

use super::app::layer;

/// Returns a server whose handler responds with `status` during the `outage`.
fn bank(status: StatusCode, outage: Range<Duration>) -> Router {
    let began = Instant::now();
    let pay = async move || {
        sleep(20 * MS).await;
        if outage.contains(&began.elapsed()) {
            status
        } else {
            StatusCode::OK
        }
    };
    let once = mainstay::http::route(layer().single_tenant());
    Router::new().route("/", post(pay)).layer(once)
}

fn payment(order: u32) -> Request<String> {
    let request = Request::post("/").header("idempotency-key", order);
    request.body(String::new()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn keys_of_an_old_outage_do_not_open_the_circuit() {
    let bank = bank(StatusCode::SERVICE_UNAVAILABLE, Duration::ZERO..60 * SECOND);
    for order in 0..100 {
        bank.clone().oneshot(payment(order)).await.unwrap();
    }
    sleep(60 * SECOND).await;
    let client = Stack::client("bank").build().unwrap().service(bank);
    for order in 0..=100 {
        let response = client.clone().oneshot(payment(order)).await.unwrap();
        assert_eq!(response.status(), if order < 100 { 409 } else { 200 });
    }
}

/// Returns the request as it leaves a layer that generates a value for `field`.
async fn with_generated(field: &'static str, request: Request<String>) -> Request<String> {
    let layer = IdempotencyKeyLayer::http("bank").field(Field::new(field).unwrap());
    let echo = tower::service_fn(async |request| Ok::<_, Infallible>(request));
    let Ok(request) = layer.layer(echo).oneshot(request).await;
    request
}

#[tokio::test(start_paused = true)]
async fn old_keys_behind_a_key_layer_do_not_open_the_circuit() {
    for case in ["replaced key", "request id", "resent clone"] {
        let bank = bank(StatusCode::SERVICE_UNAVAILABLE, Duration::ZERO..60 * SECOND);
        let new_client = || {
            let stack = Stack::client("bank").breaker(textbook()).build().unwrap();
            stack.service(bank.clone())
        };
        let mut outbox = Vec::new();
        for order in 0..10 {
            let without_key = Request::post("/").body(String::new()).unwrap();
            let mut request = with_generated("idempotency-key", without_key).await;
            let mut first = payment(order);
            match case {
                "replaced key" => *request.headers_mut() = first.headers().clone(),
                "request id" => request = with_generated("x-request-id", payment(order)).await,
                _ => first = request.clone(),
            }
            assert_eq!(new_client().oneshot(first).await.unwrap().status(), 503);
            outbox.push(request);
        }
        sleep(60 * SECOND).await;
        let client = new_client();
        for request in outbox {
            let response = client.clone().oneshot(request).await.expect(case);
            assert_eq!(response.status(), 409, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn clone_from_inside_the_breaker_has_an_old_key() {
    let bank = bank(
        StatusCode::SERVICE_UNAVAILABLE,
        Duration::ZERO..Duration::MAX,
    );
    let stack = || {
        let stack = Stack::client("bank").idempotency_keys();
        stack.breaker(textbook()).build().unwrap()
    };
    let client = stack().service(bank.clone());
    for _ in 0..10 {
        let (journal, sent) = std::sync::mpsc::channel();
        let transport = bank.clone().map_request(move |request: Request<String>| {
            journal.send(request.clone()).unwrap();
            request
        });
        let first = Request::post("/").body(String::new()).unwrap();
        stack().service(transport).oneshot(first).await.unwrap();
        let resent = client.clone().oneshot(sent.try_recv().unwrap()).await;
        assert_eq!(resent.unwrap().status(), 409);
    }
}

#[tokio::test(start_paused = true)]
async fn batch_slows_down_while_an_overload_blocks_its_keys() {
    for status in [
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::SERVICE_UNAVAILABLE,
    ] {
        let stack = Stack::preset(Preset::Batch, "bank").build().unwrap();
        let client = stack.service(bank(status, 200 * MS..60 * SECOND));
        let calls = stream::iter(0..400).map(|order| client.clone().oneshot(payment(order)));
        let results: Vec<_> = calls.buffer_unordered(10).collect().await;
        let responses = results.into_iter().flatten();
        let paid = responses.filter(|it| it.status() == 200).count();
        assert!(paid >= 340, "{status}: {paid}");
    }
}

#[tokio::test(start_paused = true)]
async fn batch_does_not_wait_for_bad_items_or_old_overloads() {
    for (status, header) in [
        (
            StatusCode::INTERNAL_SERVER_ERROR,
            ("x-should-retry", "false"),
        ),
        (
            StatusCode::TOO_MANY_REQUESTS,
            ("idempotency-replayed", "true"),
        ),
    ] {
        let bank: Router = Router::new().route("/", post((status, [header])));
        let stack = Stack::preset(Preset::Batch, "bank").build().unwrap();
        let client = stack.service(bank);
        let began = Instant::now();
        for order in 0..15 {
            client.clone().oneshot(payment(order)).await.unwrap();
        }
        assert_eq!(began.elapsed(), Duration::ZERO, "{status}");
    }
}

fn textbook() -> BreakerConfig {
    BreakerConfig::textbook(15 * SECOND).consecutive_failures(NonZeroU32::new(5))
}

#[tokio::test(start_paused = true)]
async fn resent_keys_do_not_hide_an_outage_that_lasts() {
    for status in [
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::INTERNAL_SERVER_ERROR,
    ] {
        // The lower bounds hold because a circuit needs failed attempts to open.
        for (breaker, expected) in [(BreakerConfig::default(), 10..=200), (textbook(), 2..=10)] {
            let stack = Stack::client("bank").breaker(breaker).build().unwrap();
            let client = stack.service(bank(status, Duration::ZERO..Duration::MAX));
            let orders = (0..400).map(async |order| {
                sleep(order * 100 * MS).await;
                let mut was_sent = false;
                for _ in 0..5 {
                    was_sent |= client.clone().oneshot(payment(order)).await.is_ok();
                    sleep(130 * MS).await;
                }
                u32::from(was_sent)
            });
            let blocked_keys: u32 = join_all(orders).await.into_iter().sum();
            assert!(expected.contains(&blocked_keys), "{status}: {blocked_keys}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn resent_keys_do_not_overtake_a_probe_that_fails_slowly() {
    let blocked_keys = keys_blocked_by_slow_failures(1023 * MS).await;
    assert!((10..=300).contains(&blocked_keys), "{blocked_keys}");
}

/// After exactly a second, each resend competes with a new order for the probe slot.
#[tokio::test(start_paused = true)]
async fn circuit_keeps_most_keys_out_if_resends_compete() {
    let blocked_keys = keys_blocked_by_slow_failures(SECOND).await;
    assert!((10..=300).contains(&blocked_keys), "{blocked_keys}");
}

/// Sends 600 orders five times each, `pause` apart. Returns the number that reached the server.
async fn keys_blocked_by_slow_failures(pause: Duration) -> u32 {
    let pay = async || {
        sleep(2500 * MS).await;
        StatusCode::INTERNAL_SERVER_ERROR
    };
    let once = mainstay::http::route(layer().single_tenant());
    let bank: Router = Router::new().route("/", post(pay)).layer(once);
    let stack = Stack::client("bank").timeout(2 * SECOND).retry(1);
    let client = stack.build().unwrap().service(bank);
    let orders = (0..600).map(async |order| {
        sleep(order * 100 * MS).await;
        let mut was_sent = false;
        for _ in 0..5 {
            let began = Instant::now();
            drop(client.clone().oneshot(payment(order)).await);
            // An open circuit rejects a call at once.
            was_sent |= !began.elapsed().is_zero();
            sleep(pause).await;
        }
        u32::from(was_sent)
    });
    join_all(orders).await.into_iter().sum()
}

#[tokio::test(start_paused = true)]
async fn circuit_closes_if_an_old_key_is_always_the_probe() {
    let bank = bank(StatusCode::SERVICE_UNAVAILABLE, Duration::ZERO..SECOND);
    let remote = tower::service_fn(|request: Request<String>| async {
        sleep(MS).await;
        bank.clone().oneshot(request).await
    });
    let stack = Stack::client("bank").breaker(textbook()).build().unwrap();
    let client = stack.service(remote);
    let send = |order| client.clone().oneshot(payment(order));
    join_all((0..5).map(send)).await;
    let mut paid = Vec::new();
    for _ in 0..3 {
        sleep(20 * SECOND).await;
        let newest = join_all((0..6).map(send)).await.pop().unwrap();
        paid.push(newest.is_ok_and(|response| response.status() == 200));
    }
    assert_eq!(paid, [false, false, true]);
}

/// Returns a server that fails at first. Its delay lets a resent key occupy a probe slot.
fn distant_bank(outage: Duration) -> Router {
    let bank = bank(StatusCode::INTERNAL_SERVER_ERROR, Duration::ZERO..outage);
    bank.layer(map_request(async |request: axum::extract::Request| {
        sleep(MS).await;
        request
    }))
}

#[tokio::test(start_paused = true)]
async fn old_keys_close_the_circuit_only_after_blocking_calls_10_s() {
    let stack = Stack::client("bank").breaker(textbook()).build().unwrap();
    let circuit = stack.handle().breaker().unwrap().clone();
    let client = stack.service(distant_bank(Duration::MAX));
    let send = |order| client.clone().oneshot(payment(order));
    join_all((0..5).map(send)).await;
    sleep(15 * SECOND).await;
    for (concurrent, seconds) in [(1, 60), (2, 10)] {
        for second in 0..seconds {
            join_all((0..concurrent).map(send)).await;
            assert_eq!(circuit.state(), State::HalfOpen, "{concurrent}: {second}");
            sleep(SECOND).await;
        }
    }
    join_all((0..2).map(send)).await;
    assert_eq!(circuit.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn circuit_that_old_keys_have_closed_opens_again_as_usual() {
    let stack = Stack::client("bank").build().unwrap();
    let circuit = stack.handle().breaker().unwrap().clone();
    let client = stack.service(distant_bank(Duration::MAX));
    let send = |order| client.clone().oneshot(payment(order));
    for orders in [0..20, 20..40] {
        for order in orders {
            drop(send(order).await);
            sleep(100 * MS).await;
        }
        assert_ne!(circuit.state(), State::Closed);
        for _ in 0..150 {
            join_all((0..20).map(send)).await;
            sleep(100 * MS).await;
        }
        assert_eq!(circuit.state(), State::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn old_key_and_failed_probe_do_not_hold_all_slots() {
    for probes in [[0, 5], [5, 0]] {
        let breaker = textbook().probes(2).probe_successes(1);
        let stack = Stack::client("bank").breaker(breaker).retry(1);
        let client = stack.build().unwrap().service(distant_bank(30 * SECOND));
        let send = |order| client.clone().oneshot(payment(order));
        join_all((0..5).map(send)).await;
        sleep(20 * SECOND).await;
        for order in probes {
            send(order).await.unwrap();
        }
        sleep(20 * SECOND).await;
        let newest = join_all([0, 6].map(send)).await.pop().unwrap();
        assert_eq!(newest.unwrap().status(), 200, "{probes:?}");
    }
}
