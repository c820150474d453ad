//! The layer is turned off and on while it is in use.

use mainstay::Kind;
use mainstay::idempotency::{AnyStoreHandle, Duplicates, IdempotencyConfig};
use test_support::SECOND;
use tokio::time::sleep;

use crate::fixtures::{Act, App, LEASE, kind, pay, run_ready_tasks, text, with_key};

fn turn(app: &App, enabled: bool) {
    let handle = app.layer.handle();
    let config = handle.config().enabled(enabled);
    handle.reconfigure(config).unwrap();
}

#[tokio::test(start_paused = true)]
async fn off_layer_runs_duplicates_and_stores_nothing() {
    let app = App::new(IdempotencyConfig::default().enabled(false), []);
    assert_eq!(text(&app.call(pay()).await), "run 1");
    assert_eq!(text(&app.call(pay()).await), "run 2");
    assert_eq!(
        text(&app.call(with_key("malformed", "")).await),
        "run 3",
        "no request is checked"
    );
    let execution = app.handler.runs.lock().unwrap()[0].execution.clone();
    assert!(execution.is_none());

    turn(&app, true);
    assert_eq!(text(&app.call(pay()).await), "run 4", "no key was left");
    assert_eq!(text(&app.call(pay()).await), "run 4");
}

#[tokio::test(start_paused = true)]
async fn stored_result_is_replayed_when_layer_is_on_again() {
    let app = App::new(IdempotencyConfig::default(), []);
    app.call(pay()).await.unwrap();
    turn(&app, false);
    assert_eq!(text(&app.call(pay()).await), "run 2");
    turn(&app, true);
    let replayed = app.call(pay()).await.unwrap();
    assert_eq!((&*replayed.text, replayed.is_replay), ("run 1", true));
}

#[tokio::test(start_paused = true)]
async fn execution_keeps_its_key_while_layer_is_off() {
    let app = App::new(IdempotencyConfig::default(), [Act::RespondAfter(LEASE * 3)]);
    let first = app.start(pay()).await;
    turn(&app, false);
    // Longer than the lease, which must be renewed all the same.
    sleep(LEASE * 2).await;
    assert_eq!(app.layer.handle().snapshot().executing(), 1);
    turn(&app, true);
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    turn(&app, false);
    assert_eq!(text(&first.await.unwrap()), "run 1");
    turn(&app, true);
    assert_eq!(text(&app.call(pay()).await), "run 1");
    assert_eq!(app.handler.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn waiting_duplicate_gets_result_although_layer_is_off() {
    let wait = Duplicates::Wait { max: SECOND * 9 };
    let config = IdempotencyConfig::default().duplicates(wait);
    let app = App::new(config, [Act::RespondAfter(SECOND)]);
    let calls = [app.start(pay()).await, app.start(pay()).await];
    turn(&app, false);
    run_ready_tasks().await;
    for call in calls {
        assert_eq!(text(&call.await.unwrap()), "run 1");
    }
}

#[tokio::test(start_paused = true)]
async fn handle_without_store_type_controls_the_layer() {
    let app = App::new(IdempotencyConfig::default(), [Act::RespondAfter(SECOND)]);
    let handle = AnyStoreHandle::from(app.layer.handle());
    let first = app.start(pay()).await;
    assert_eq!(handle.snapshot().executing(), 1);
    let off = handle.config().enabled(false);
    handle.reconfigure(off).unwrap();
    assert_eq!(app.layer.handle().config(), off);
    handle.reconfigure(off.executions(0)).unwrap_err();
    assert_eq!(handle.config(), off);
    first.await.unwrap().unwrap();
}
