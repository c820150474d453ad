//! A runtime that ends while handlers with an idempotency key are running.

use std::panic::{AssertUnwindSafe, catch_unwind};

use axum::{Router, routing::post};
use futures::executor::block_on;
use mainstay::http::route;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::fixtures::{Once, alone, assert_silent, assert_warned, keyed, once, send};
use crate::support::{Events, SECOND};

const TEXTS: &[&str] = &[
    "was stopped before its end",
    "name=keys",
    "through `Shutdown`",
    "`.part(layer.handle())`",
];

async fn work() {
    sleep(5 * SECOND).await;
}

async fn work_and_panic() {
    work().await;
    panic!("the handler fails");
}

/// Starts two handlers whose clients leave. Then runs `rest_of_main`, and ends the runtime.
fn log_of(path: &str, rest_of_main: impl AsyncFnOnce(&Once)) -> Events {
    let _alone = block_on(alone());
    let events = Events::capture();
    let main = async {
        let layer = once();
        let app = Router::new()
            .route("/", post(work))
            .route("/panic", post(work_and_panic))
            .route_layer(route(layer.clone()));
        for key in 0..2 {
            timeout(SECOND, send(&app, keyed(path, key)))
                .await
                .unwrap_err();
        }
        rest_of_main(&layer).await;
    };
    let runtime = Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build();
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| runtime.unwrap().block_on(main))) {
        assert_eq!(panic.downcast_ref(), Some(&"main fails"));
    }
    events
}

async fn shut_down(registry: &Registry) {
    let shutdown = Shutdown::on(async {}, ShutdownConfig::default()).unwrap();
    let shutdown = shutdown.registry(registry);
    shutdown.server("http", |stop| stop).run().await.unwrap();
}

#[test]
fn end_without_a_shutdown_warns_once() {
    assert_warned(&log_of("/", async |_| {}), TEXTS);
}

#[test]
fn panic_of_main_warns_once() {
    assert_warned(&log_of("/", async |_| panic!("main fails")), TEXTS);
}

#[test]
fn shutdown_without_the_layer_warns_once() {
    let events = log_of("/", async |_| {
        let registry = Registry::new();
        let _stack = Stack::server("shop").registry(&registry).build().unwrap();
        shut_down(&registry).await;
    });
    assert_warned(&events, TEXTS);
}

#[test]
fn shutdown_with_the_layer_is_silent() {
    let events = log_of("/", async |layer| {
        let registry = Registry::new();
        let stack = Stack::server("shop").part(layer.handle());
        let _stack = stack.registry(&registry).build().unwrap();
        shut_down(&registry).await;
    });
    assert_silent(&events);
}

#[test]
fn handler_that_has_finished_or_panicked_is_silent() {
    for path in ["/", "/panic"] {
        assert_silent(&log_of(path, async |_| sleep(60 * SECOND).await));
    }
}
