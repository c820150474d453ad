//! Keyed handlers that outlive their callers under a bulkhead.

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::Router;
use axum::extract::{Path, Request};
use axum::routing::{MethodRouter, any};
use futures::FutureExt as _;
use futures::future::join_all;
use mainstay::bulkhead::{BulkheadConfig, BulkheadLayer};
use mainstay::error;
use mainstay::http::{RespondLayer, route};
use mainstay::idempotency::{IdempotencyConfig, MemoryStore, MemoryStoreConfig, RunOnce};
use mainstay::rate::{Rate, RateKey, RateLayer};
use mainstay::stack::Stack;
use test_support::{MS, SECOND};
use tokio::time::{sleep, timeout};

use crate::key_settings::{Keys, post, routes};

fn keys() -> Keys {
    crate::key_settings::keys(IdempotencyConfig::at_most_once())
}

fn with_keys_in_stack(routes: Router, bulkhead: impl Into<BulkheadConfig>) -> Router {
    let stack = Stack::server("shop").bulkhead(bulkhead).idempotency(keys());
    routes.layer(stack.build().unwrap())
}

fn export() -> MethodRouter {
    any(async || sleep(20 * SECOND).await)
}

/// Starts six exports whose callers leave. Returns the status of a payment beside them, and the
/// number of exports that succeed when their callers retry later.
async fn busy_minute(app: Router) -> (Option<u16>, usize) {
    join_all((0..3).map(|key| post(&app, "/export", key, SECOND))).await;
    join_all((3..6).map(|key| post(&app, "/export", key, SECOND))).await;
    let payment = post(&app, "/0", 100, SECOND).await;
    sleep(30 * SECOND).await;
    let mut exports = 0;
    for key in 0..6 {
        exports += usize::from(post(&app, "/export", key, 30 * SECOND).await == Some(200));
    }
    (payment, exports)
}

#[tokio::test(start_paused = true)]
async fn bulkhead_with_frees_key_spares_payments_and_keys() {
    let app = |export| with_keys_in_stack(routes().route("/export", export), 4);
    assert_eq!(busy_minute(app(export())).await, (Some(503), 6));

    let limit = BulkheadLayer::http("export", 2).unwrap();
    let slow = export().layer((RespondLayer::new().frees_key(), limit, error::layer()));
    assert_eq!(busy_minute(app(slow)).await, (Some(200), 6));

    let limit = BulkheadLayer::http("export", 2).unwrap();
    assert_eq!(
        busy_minute(app(export().layer(route(limit)))).await,
        (Some(200), 2)
    );
}

#[tokio::test(start_paused = true)]
async fn bulkhead_before_a_routes_keys_spares_payments() {
    let app = |keys: Keys, export| {
        let routes = routes().layer(route(keys)).route("/export", export);
        routes.layer(Stack::server("shop").bulkhead(4).build().unwrap())
    };
    let old = keys();
    let slow = export().layer(route(old.clone()));
    assert_eq!(busy_minute(app(old, slow)).await, (Some(503), 6));

    let (limit, keys) = (BulkheadLayer::http("export", 2).unwrap(), keys());
    let others = keys.clone();
    let slow = export().layer(route((limit, keys)));
    assert_eq!(busy_minute(app(others, slow)).await, (Some(200), 6));
}

#[tokio::test(start_paused = true)]
async fn queue_survives_disconnects_only_with_spare_permits() {
    for (permits, status) in [(2, 503), (3, 200)] {
        let bulkhead = BulkheadConfig::from(permits)
            .queue(20)
            .max_wait(20 * SECOND);
        let app = with_keys_in_stack(routes(), bulkhead);
        let patience = |key| if key < 2 { 500 * MS } else { 60 * SECOND };
        let statuses = join_all((0..12).map(|key| post(&app, "/1", key, patience(key)))).await;
        assert_eq!(statuses[2..], [Some(status); 10]);
    }
}

#[tokio::test(start_paused = true)]
async fn work_in_run_once_or_a_task_blocks_no_key() {
    for (way, started) in [("call", 1), ("task", 3), ("once", 3)] {
        let mails = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&mails);
        let send = move || {
            counter.fetch_add(1, Relaxed);
            pending::<()>()
        };
        let mailer = Router::new().fallback(send.clone()).layer(route(keys()));
        let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
        let once =
            RunOnce::single_tenant("mails", IdempotencyConfig::at_most_once(), store).unwrap();
        let order = async move |Path(id): Path<u32>| match way {
            "call" => drop(post(&mailer, "/", id, MS).await),
            "task" => drop(tokio::spawn(
                async move { post(&mailer, "/", id, MS).await },
            )),
            _ => {
                let mail = once.run(id.to_string(), move || send().map(io::Result::Ok));
                timeout(MS, mail).await.unwrap_err();
            }
        };
        let stack = Stack::server("shop").bulkhead(1).build().unwrap();
        let app = Router::new().route("/{id}", any(order)).layer(stack);
        for id in 0..3 {
            assert_eq!(post(&app, &format!("/{id}"), id, SECOND).await, Some(200));
            sleep(SECOND).await;
        }
        assert_eq!(mails.load(Relaxed), started, "{way}");
    }
}

/// Two clients abandon handlers in four bursts. Returns the number of handlers that then run.
async fn abandoned_handlers(permits: u32, config: IdempotencyConfig) -> usize {
    let client = |request: &Request| {
        let key = request.headers().get("idempotency-key")?.to_str().ok()?;
        Some(RateKey::of(&(key.parse::<u32>().ok()? / 100)))
    };
    let rate = RateLayer::http("each", Rate::per_second(100)).unwrap();
    let stack = Stack::server("shop")
        .rate(rate.key(client))
        .bulkhead(permits);
    let routes = routes().layer(route(crate::key_settings::keys(config)));
    let app = routes.layer(stack.build().unwrap());
    let mut handlers = 0;
    for keys in [0..5, 5..13, 100..101, 101..109] {
        let statuses = join_all(keys.map(|key| post(&app, "/200", key, SECOND))).await;
        handlers += statuses.iter().filter(|it| it.is_none()).count();
    }
    handlers
}

#[tokio::test(start_paused = true)]
async fn smaller_bulkhead_or_executions_gives_the_bound() {
    let old = IdempotencyConfig::at_most_once;
    let by_default = abandoned_handlers(8, old()).await;
    assert!((16..32).contains(&by_default), "{by_default}");
    assert!(abandoned_handlers(4, old()).await < 16);
    assert_eq!(abandoned_handlers(8, old().executions(15)).await, 15);
}
