//! The tenants of an idempotency layer and of a `RunOnce`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::Router;
use axum::extract::Request;
use axum::routing::any;
use futures::future::join_all;
use http::StatusCode;
use mainstay::Deadline;
use mainstay::http::route;
use mainstay::idempotency::{
    CallKey, IdempotencyConfig, IdempotencyLayer, MemoryStore, RunOnce, StoreKey,
};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use test_support::SECOND;
use tokio::time::sleep;

use crate::key_settings::{Keys, post, routes};

/// The keys under which 0.3.0 stored `order-7` of `RunOnce::new("receipts", ..)`.
const KEY_WITHOUT_A_TENANT: &str =
    "283dd238d13cb1460b9031af91ee004fb8dfa164bd96f808e7858b30ac19e496";
const KEY_OF_ANN: &str = "c1c3c9d915c62f88cbbab00f726c0ce117cff9ceca647df5df0a8f9741c333bf";

type Once = RunOnce<MemoryStore>;

async fn receipt(once: &Once, key: impl Into<CallKey>, text: &'static str) -> String {
    let print = async move || Ok::<_, &str>(text.to_owned());
    once.run(key, print).await.unwrap()
}

async fn assert_stored(once: &Once, hex: &str) {
    let byte = |index: usize| u8::from_str_radix(&hex[2 * index..][..2], 16).unwrap();
    let key = StoreKey::from_bytes(std::array::from_fn(byte));
    assert!(once.handle().purge(&key).await.unwrap(), "{hex}");
}

#[tokio::test(start_paused = true)]
async fn single_tenant_keeps_its_keys() {
    let create = RunOnce::single_tenant;
    let config = IdempotencyConfig::at_most_once();
    let once = create("receipts", config, MemoryStore::default()).unwrap();
    assert_eq!(receipt(&once, "order-7", "first").await, "first");
    assert_eq!(receipt(&once, "order-7", "second").await, "first");
    let of_ann = CallKey::new("order-7").tenant("ann");
    assert_eq!(receipt(&once, of_ann, "ann").await, "ann");
    assert_stored(&once, KEY_WITHOUT_A_TENANT).await;
    assert_stored(&once, KEY_OF_ANN).await;
}

#[tokio::test(start_paused = true)]
async fn multi_tenant_ends_the_leak_and_runs_a_key_once_more() {
    let (config, store) = (IdempotencyConfig::at_most_once(), MemoryStore::default());
    let before = RunOnce::single_tenant("receipts", config, store.clone()).unwrap();
    let key = "order-7";
    assert_eq!(receipt(&before, key, "ann 1").await, "ann 1");
    assert_eq!(receipt(&before, key, "bob 1").await, "ann 1", "the leak");

    let create = RunOnce::multi_tenant;
    let after = create("receipts", config, store).unwrap();
    for (user, text, expected) in [
        ("bob", "bob 2", "bob 2"),
        ("ann", "ann 2", "ann 2"), // a duplicate of a call from before the change
        ("ann", "ann 3", "ann 2"),
    ] {
        let key = CallKey::new(key).tenant(user);
        assert_eq!(receipt(&after, key, text).await, expected);
    }
    assert_stored(&after, KEY_OF_ANN).await;
}

/// Reads a digit of the key. The hundreds are the scope, and the thousands the client.
fn digit(request: &Request, place: u32) -> Option<String> {
    let key = request.headers().get("idempotency-key")?.to_str().ok()?;
    Some((key.parse::<u32>().ok()? / place % 10).to_string())
}

fn server(permits: u32, config: IdempotencyConfig) -> Router {
    let keys = IdempotencyLayer::http("shop", config, MemoryStore::default()).unwrap();
    let keys = keys.scope(|request: &Request| digit(request, 100));
    let client = |request: &Request| digit(request, 1000).as_ref().map(RateKey::of);
    let rate = RateLayer::http("each", Rate::per_second(100)).unwrap();
    let stack = Stack::server("shop").rate(rate.key(client));
    let stack = stack.bulkhead(permits).build().unwrap();
    routes().layer(route(keys)).layer(stack)
}

/// Returns the number of handlers that hang after a burst of these keys.
async fn hang(app: &Router, keys: std::ops::Range<u32>) -> usize {
    let statuses = join_all(keys.map(|key| post(app, "/100000", key, SECOND))).await;
    statuses.iter().filter(|it| it.is_none()).count()
}

/// Two scopes of one client abandon handlers. Returns the number of handlers that then run.
async fn abandoned_handlers(permits: u32, config: IdempotencyConfig) -> usize {
    let app = server(permits, config);
    let mut handlers = 0;
    for keys in [0..5, 5..13, 100..101, 101..109] {
        handlers += hang(&app, keys).await;
    }
    handlers
}

#[tokio::test(start_paused = true)]
async fn smaller_bulkhead_or_executions_bounds_two_scopes() {
    let old = IdempotencyConfig::at_most_once;
    let by_default = abandoned_handlers(8, old()).await;
    assert!((16..32).contains(&by_default), "{by_default}");
    assert!(abandoned_handlers(4, old()).await < 16);
    assert_eq!(abandoned_handlers(8, old().executions(15)).await, 15);
}

#[tokio::test(start_paused = true)]
async fn half_of_executions_keeps_the_old_limit_despite_hangs() {
    for (executions, expected) in [(16, 24), (8, 12)] {
        let app = server(100, IdempotencyConfig::default().executions(executions));
        let mut handlers = 0;
        // One tenant hangs, then another scope, another client, and both.
        for first in [0, 100, 1000, 1100] {
            handlers += hang(&app, first..first + 20).await;
            sleep(300 * SECOND).await;
        }
        assert_eq!(handlers, expected);
    }
}

/// Returns the shop's layers `keys` and `payments`.
fn shop_layers() -> [Keys; 2] {
    let store = MemoryStore::default();
    let layer = |config| IdempotencyLayer::http("shop", config, store.clone()).unwrap();
    let configs = [
        IdempotencyConfig::at_most_once(),
        IdempotencyConfig::at_least_once(),
    ];
    configs.map(|config| layer(config).single_tenant())
}

#[tokio::test(start_paused = true)]
async fn order_completes_only_outside_of_the_old_layer() {
    for (is_moved, retried) in [(false, 409), (true, 200)] {
        let [keys, payments] = shop_layers();
        let runs = Arc::new(AtomicU32::new(0));
        let order = any(async move || match runs.fetch_add(1, SeqCst) {
            0 => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::OK,
        });
        let order = order.layer(route(payments));
        let app = if is_moved {
            routes().route_layer(route(keys)).route("/orders", order)
        } else {
            routes().route("/orders", order).route_layer(route(keys))
        };
        assert_eq!(post(&app, "/orders", 1, SECOND).await, Some(503));
        assert_eq!(post(&app, "/orders", 1, SECOND).await, Some(retried));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_new_layers_drain_waits_for_an_order() {
    let [keys, payments] = shop_layers();
    let app = routes().route_layer(route(payments.clone()));
    assert_eq!(post(&app, "/10", 1, SECOND).await, None);
    for (layer, running) in [(keys, 0), (payments, 1)] {
        let left = layer.handle().drain(Deadline::within(SECOND)).await;
        assert_eq!(left, running);
    }
}
