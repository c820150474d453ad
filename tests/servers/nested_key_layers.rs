//! An idempotency layer rejects a request if an outer layer undoes its scope or its `at_most_once`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::routing::post;
use mainstay::http::route;
use mainstay::idempotency::{IdempotencyConfig, IdempotencyLayer, MemoryStore};
use test_support::Events;

use crate::status;

const ONCE: IdempotencyConfig = IdempotencyConfig::at_most_once();
const AGAIN: IdempotencyConfig = IdempotencyConfig::at_least_once();

/// The name of a layer, its scope or `None` for a single tenant, and its mode.
type Keys = (&'static str, Option<&'static str>, IdempotencyConfig);

/// Sends one order through `layers`, the outermost first. Returns its status and its runs.
async fn order(layers: &[Keys]) -> (u16, u32) {
    let runs = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&runs);
    let handler = async move || _ = counter.fetch_add(1, Relaxed);
    let mut app = Router::new().route("/", post(handler));
    let store = MemoryStore::default();
    for &(name, scope, config) in layers.iter().rev() {
        let layer = IdempotencyLayer::http(name, config, store.clone()).unwrap();
        app = match scope {
            Some(scope) => app.route_layer(route(layer.scope(move |_: &Request| Some(scope)))),
            None => app.route_layer(route(layer.single_tenant())),
        };
    }
    let request = Request::post("/").header("idempotency-key", "order-7");
    let status = status(&app, request.body(Body::empty()).unwrap()).await;
    (status, runs.load(Relaxed))
}

#[tokio::test(start_paused = true)]
async fn conflict_runs_no_handler_and_logs_both_layers() {
    let shop = ("shop", Some("ann"), ONCE);
    let repeats = ("shop", Some("ann"), AGAIN);
    let cases: [(&[Keys], &str); 4] = [
        (
            &[("guests", Some("guests"), ONCE), shop],
            "`guests` does not have the scope of `shop`",
        ),
        (
            &[("all", None, ONCE), shop],
            "`all` does not have the scope of `shop`",
        ),
        (&[repeats, shop], "`shop` is `at_least_once`"),
        (
            &[repeats, ("audit", Some("ann"), AGAIN), shop],
            "`shop` is `at_least_once`",
        ),
    ];
    for (layers, text) in cases {
        let events = Events::capture();
        assert_eq!(order(layers).await, (500, 0), "{text}");
        let warnings = events.warnings_with(text);
        assert_eq!(warnings.len(), 1, "{text}: {:?}", events.fields());
        assert!(warnings[0].contains("move the route out from under"));
    }
}

#[tokio::test(start_paused = true)]
async fn layers_without_a_conflict_run_the_handler_once() {
    let ann = Some("ann");
    for layers in [
        [("shop", ann, ONCE), ("shop", ann, ONCE)],
        [("shop", ann, ONCE), ("shop", ann, AGAIN)],
        [("shop", ann, AGAIN), ("shop", ann, AGAIN)],
        [("shop", ann, AGAIN), ("payments", ann, ONCE)],
        [("shop", ann, ONCE), ("payments", None, ONCE)],
        [("shop", None, ONCE), ("payments", None, ONCE)],
        [
            ("guests", Some("guests"), ONCE.enabled(false)),
            ("shop", ann, ONCE),
        ],
    ] {
        assert_eq!(order(&layers).await, (200, 1), "{layers:?}");
    }
}
