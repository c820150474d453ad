//! Tests of executions that outlive their callers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use mainstay::Deadline;
use mainstay::idempotency::{IdempotencyConfig, OnError};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use test_support::SECOND;
use tokio::time::sleep;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{
    Act, App, Request, Response, TextCapture, kind, layer_of, pay, response, run_ready_tasks, text,
    without_key,
};
use crate::map_store::MapStore;

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

/// The payment ends after the caller's deadline, and the order is still shipped.
#[tokio::test(start_paused = true)]
async fn caller_deadline_does_not_limit_the_handler() {
    let app = App::new(at_most_once(), []);
    let shipped = Arc::new(AtomicU32::new(0));
    let ships = Arc::clone(&shipped);
    let limit = TimeoutConfig::default().limit(SECOND * 5);
    let warehouse = TimeoutLayer::new("warehouse", limit).unwrap();
    let warehouse = warehouse.layer(tower::service_fn(move |_: u8| {
        let ships = Arc::clone(&ships);
        async move {
            sleep(SECOND).await;
            ships.fetch_add(1, Ordering::Relaxed);
            Ok::<_, BoxError>(())
        }
    }));
    let warehouse = BoxCloneSyncService::new(warehouse);
    let order = tower::service_fn(move |_: Request| {
        let warehouse = warehouse.clone();
        async move {
            sleep(SECOND).await; // longer than the caller's deadline
            warehouse.oneshot(7).await?;
            Ok::<_, BoxError>(response("paid and shipped".to_owned()))
        }
    });
    let service = BoxCloneSyncService::new(app.layer.layer(order));
    let in_a_hurry = Deadline::within(SECOND / 5);
    let call = tokio::spawn(in_a_hurry.scope(service.clone().oneshot(pay())));
    run_ready_tasks().await;
    call.abort();
    sleep(SECOND * 3).await;
    assert_eq!(shipped.load(Ordering::Relaxed), 1);
    let repeat = service.oneshot(pay()).await;
    assert_eq!(text(&repeat), "paid and shipped");
}

tokio::task_local! {
    static REQUEST_ID: u32;
}

/// A service whose handler returns the id of its request.
fn app(carries: bool) -> BoxCloneSyncService<Request, Response, BoxError> {
    let node = MapStore::default().node();
    let mut layer = layer_of("orders", at_most_once(), TextCapture::default(), &node);
    if carries {
        layer = layer.carry(|| {
            let id = REQUEST_ID.try_with(|id| *id).ok();
            async move |work| match id {
                Some(id) => REQUEST_ID.scope(id, work).await,
                None => work.await,
            }
        });
    }
    BoxCloneSyncService::new(layer.layer(tower::service_fn(async |_: Request| {
        tokio::task::yield_now().await;
        let id = REQUEST_ID.try_with(|id| *id);
        Ok::<_, BoxError>(response(format!("{id:?}")))
    })))
}

#[tokio::test(start_paused = true)]
async fn carried_context_is_available_in_the_execution() {
    let request_id = |service: BoxCloneSyncService<_, _, _>, request| async move {
        let call = REQUEST_ID.scope(7, service.oneshot(request)).await;
        text(&call).to_owned()
    };
    assert_eq!(request_id(app(true), pay()).await, "Ok(7)");
    assert_eq!(request_id(app(true), without_key()).await, "Ok(7)");
    assert_ne!(
        request_id(app(false), pay()).await,
        "Ok(7)",
        "the execution has its own task"
    );
    let without = app(true).oneshot(pay()).await;
    assert!(text(&without).starts_with("Err"), "{without:?}");
}

/// If the hook panics or drops the work, the request never starts and its key becomes free.
#[tokio::test(start_paused = true)]
async fn carry_hook_that_drops_the_work_frees_the_key() {
    let broken = App::new(at_most_once(), []);
    let node = broken.node.clone();
    let panics = layer_of("pay", at_most_once(), TextCapture::default(), &node);
    let panics = panics.carry(|| {
        assert!(REQUEST_ID.try_with(|_| ()).is_ok(), "no id");
        async |work| work.await
    });
    let panics = panics.layer(broken.handler.service());
    let drops = layer_of("pay", at_most_once(), TextCapture::default(), &node);
    let drops = drops.carry(|| async |work| drop(work));
    let drops = drops.layer(broken.handler.service());
    let panicked = tokio::spawn(panics.oneshot(pay())).await;
    assert!(panicked.unwrap_err().is_panic());
    run_ready_tasks().await;
    assert!(broken.store.entries().is_empty());
    drops.oneshot(pay()).await.unwrap_err();
    run_ready_tasks().await;
    assert!(broken.store.entries().is_empty());
    assert_eq!(text(&broken.call(pay()).await), "run 1");
}

/// For results that cannot express that nothing was done.
#[tokio::test(start_paused = true)]
async fn handler_can_release_its_key() {
    let node = MapStore::default().node();
    let on_error = OnError::Tombstone;
    let layer = layer_of("pay", at_most_once(), TextCapture { on_error }, &node);
    let app = App::with_layer(
        layer,
        node,
        [Act::FreeAndFail, Act::FreeAndFail, Act::PanicFree],
    );
    for _ in 0..2 {
        app.call(pay()).await.unwrap_err();
    }
    let call = tokio::spawn(app.service.clone().oneshot(pay()));
    assert!(call.await.unwrap_err().is_panic());
    assert_eq!(app.handler.runs(), 3);
    assert_eq!(kind(&app.call(pay()).await), mainstay::Kind::OutcomeUnknown);
}
