//! A runtime that ends while handlers with an idempotency key are running.

use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};

use axum::{Router, routing::post};
use futures::executor::block_on;
use mainstay::http::route;
use mainstay::shutdown::{Shutdown, ShutdownConfig};
use mainstay::stack::{Registry, Stack};
use test_support::{Events, SECOND, passes_in_own_process};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::fixtures::{Once, alone, assert_silent, assert_warned, keyed, once, send};

const TEXTS: &[&str] = &[
    "was stopped before its end",
    "name=keys",
    "through `Shutdown`",
];

fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().start_paused(true).build().unwrap()
}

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
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| runtime().block_on(main))) {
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
fn shutdown_without_the_layer_is_silent() {
    let events = log_of("/", async |_| {
        let registry = Registry::new();
        let _stack = Stack::server("shop").registry(&registry).build().unwrap();
        shut_down(&registry).await;
    });
    assert_silent(&events);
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

#[test]
fn runtime_in_a_thread_local_causes_no_panic() {
    // Not paused, because tokio panics if a paused clock is read while the thread ends.
    thread_local! {
        static RUNTIME: Runtime = Builder::new_current_thread().enable_all().build().unwrap();
    }
    static STARTED: Notify = Notify::const_new();

    if passes_in_own_process("dropped_handlers::runtime_in_a_thread_local_causes_no_panic") {
        return;
    }
    tracing_subscriber::fmt().init();
    std::panic::set_hook(Box::new(|_| std::process::exit(1)));
    let main = async {
        tracing::info!("the subscriber creates its thread-local buffer");
        let hang = async || {
            STARTED.notify_one();
            pending::<()>().await;
        };
        let app = Router::new().route("/", post(hang).layer(route(once())));
        tokio::select! {
            status = send(&app, keyed("/", 1)) => panic!("the handler has returned {status}"),
            () = STARTED.notified() => {}
        }
    };
    let thread = std::thread::spawn(|| RUNTIME.with(|runtime| runtime.block_on(main)));
    thread.join().unwrap();
}
