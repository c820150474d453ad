//! Tests of nested layers, retries, handles and shutdown.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use mainstay::idempotency::{
    ClientKey, Duplicates, IdempotencyConfig, OnError, Scoped, StoreDown, StoreKey,
};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND, runtime};
use tokio::time::{Instant, sleep};
use tower::util::BoxCloneSyncService;
use tower::{Layer, ServiceExt};

use crate::fixtures::{
    Act, App, LEASE, TestHandler, TextCapture, expect_rejection, kind, layer, layer_of, pay,
    run_ready_tasks, text, with_key, without_key,
};
use crate::map_store::{Fault, MapStore, Op};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

fn waiting() -> IdempotencyConfig {
    at_most_once().duplicates(Duplicates::Wait { max: SECOND * 10 })
}

#[tokio::test(start_paused = true)]
async fn nested_layer_of_the_same_name_does_not_wait() {
    for config in [at_most_once(), waiting()] {
        let node = MapStore::default().node();
        let handler = TestHandler::default();
        let inner = layer(config, &node).layer(handler.service());
        let outer = layer(config, &node).layer(inner);
        let service = BoxCloneSyncService::new(outer);
        let started = Instant::now();
        let first = service.clone().oneshot(pay()).await;
        assert_eq!(text(&first), "run 1");
        assert_eq!(started.elapsed(), Duration::ZERO);
        assert!(service.oneshot(pay()).await.unwrap().is_replay);
        assert_eq!((handler.runs(), handler.attempts()), (1, vec![1]));
        assert_eq!(node.operations(Op::Finish), 1);
    }
}

/// A layer between the two nested layers runs without a claim.
#[tokio::test(start_paused = true)]
async fn nested_layer_is_found_past_a_bypassed_layer() {
    let (node, down) = (MapStore::default().node(), MapStore::default().node());
    down.is_down(Fault::Error);
    let open = at_most_once().store_down(StoreDown::Run);
    let handler = TestHandler::default();
    let inner = layer(waiting(), &node).layer(handler.service());
    let between = layer_of("b", open, TextCapture::default(), &down).layer(inner);
    let outer = layer(waiting(), &node).layer(between);
    assert_eq!(text(&outer.oneshot(pay()).await), "run 1");
    assert_eq!(
        (node.operations(Op::Claim), handler.attempts()),
        (1, vec![1])
    );
}

/// Layers with another name are independent, even around a third layer with the first name.
#[tokio::test(start_paused = true)]
async fn layers_with_different_names_share_no_keys() {
    let node = MapStore::default().node();
    let handler = TestHandler::default();
    let layer_named = |name| layer_of(name, waiting(), TextCapture::default(), &node);
    let innermost = layer_named("a").layer(handler.service());
    let service =
        BoxCloneSyncService::new(layer_named("a").layer(layer_named("b").layer(innermost)));
    assert_eq!(text(&service.clone().oneshot(pay()).await), "run 1");
    assert_eq!(node.store.entries().len(), 2);
    assert!(service.oneshot(pay()).await.unwrap().is_replay);
    assert_eq!(handler.runs(), 1);
}

fn retry() -> RetryLayer {
    RetryLayer::new("retry", RetryConfig::default().attempts(3)).unwrap()
}

/// All attempts run under one claim.
#[tokio::test(start_paused = true)]
async fn retry_inside_runs_under_one_claim() {
    let node = MapStore::default().node();
    let handler = TestHandler::scripted([Act::Fail, Act::Fail]);
    let inner = retry().layer(handler.service());
    let service = BoxCloneSyncService::new(layer(waiting(), &node).layer(inner));
    assert_eq!(text(&service.clone().oneshot(pay()).await), "run 3");
    assert_eq!(handler.attempts(), [1, 1, 1]);
    assert_eq!(
        (node.operations(Op::Claim), node.operations(Op::Finish)),
        (1, 1)
    );
    assert!(service.oneshot(pay()).await.unwrap().is_replay);
}

/// Each attempt claims the key again, and a request that ran does not run again.
#[tokio::test(start_paused = true)]
async fn retry_outside_claims_again_for_each_attempt() {
    let node = MapStore::default().node();
    let handler = TestHandler::scripted([Act::Fail]);
    let on_error = OnError::Release;
    let releases = layer_of("pay", at_most_once(), TextCapture { on_error }, &node);
    let service = retry().layer(releases.layer(handler.service()));
    assert_eq!(text(&service.oneshot(pay()).await), "run 2");

    let handler = TestHandler::scripted([Act::Fail]);
    let service = retry().layer(layer(at_most_once(), &node).layer(handler.service()));
    let result = service.oneshot(with_key("k-2", "")).await;
    assert_eq!(kind(&result), Kind::ResultUnavailable);
    assert_eq!(handler.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn rejected_execution_frees_its_key() {
    let app = App::new(at_most_once().executions(1), [Act::RespondAfter(SECOND)]);
    let first = app.start(pay()).await;
    let rejection = expect_rejection(&app.call(with_key("k-2", "")).await);
    assert_eq!(rejection.kind(), Kind::BulkheadFull);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.retry_after(), Some(SECOND));
    assert_eq!(app.store.entries().len(), 1);
    assert_eq!(
        text(&app.call(without_key()).await),
        "run 2",
        "a request without a key needs no execution permit"
    );
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_eq!(text(&app.call(with_key("k-2", "")).await), "run 3");
    assert!(app.call(pay()).await.unwrap().is_replay);
}

#[tokio::test(start_paused = true)]
async fn drain_waits_for_executions_and_starts_none() {
    let app = App::new(at_most_once(), [Act::Respond, Act::RespondAfter(SECOND)]);
    app.call(with_key("done", "")).await.unwrap();
    let first = app.start(pay()).await;
    first.abort();
    let handle = app.layer.handle();
    let drains = tokio::spawn(async move { handle.drain(Deadline::within(LEASE)).await });
    run_ready_tasks().await;
    let rejection = expect_rejection(&app.call(with_key("new", "")).await);
    assert_eq!(rejection.kind(), Kind::ShuttingDown);
    assert_eq!(rejection.executed(), Executed::No);
    assert!(app.call(with_key("done", "")).await.unwrap().is_replay);
    let started = Instant::now();
    assert_eq!(drains.await.unwrap(), 0);
    assert_eq!(started.elapsed(), SECOND);
    assert!(
        app.call(pay()).await.unwrap().is_replay,
        "the result was stored"
    );
    assert_eq!(
        app.store.entries().len(),
        2,
        "the rejected request released its key"
    );
}

/// An execution that does not end in time continues. It counts as lost when its process ends.
#[tokio::test(start_paused = true)]
async fn drain_returns_remaining_executions_at_its_deadline() {
    let app = App::new(at_most_once(), [Act::Hang, Act::Hang]);
    let _running = (app.start(pay()).await, app.start(with_key("k-2", "")).await);
    let handle = app.layer.handle();
    let started = Instant::now();
    assert_eq!(handle.drain(Deadline::within(SECOND)).await, 2);
    assert_eq!(started.elapsed(), SECOND);
    assert_eq!(handle.drain(Deadline::within(Duration::ZERO)).await, 2);
}

/// The runtime ends while executions are running.
#[test]
fn execution_lost_with_its_runtime_is_never_released() {
    let store = MapStore::default();
    let first = runtime();
    first.block_on(async {
        let app = App::with(&store, at_most_once(), [Act::Hang]);
        let _call = app.start(pay()).await;
    });
    drop(first);
    assert_eq!(store.only().attempt, 1);
    runtime().block_on(async {
        let app = App::with(&store, at_most_once(), []);
        let kind = kind(&app.call(pay()).await);
        assert_matches!(kind, Kind::InFlight | Kind::OutcomeUnknown);
        sleep(LEASE * 2).await;
        assert_eq!(app.handler.runs(), 0);
    });
}

/// A drain also waits until results are stored.
#[tokio::test(start_paused = true)]
async fn drain_waits_for_background_store_updates() {
    let app = App::new(at_most_once(), []);
    for _ in 0..4 {
        app.node.next(Op::Finish, Fault::Error);
    }
    app.call(pay()).await.unwrap();
    let handle = app.layer.handle();
    assert_eq!(handle.drain(Deadline::within(LEASE)).await, 0);
    assert!(app.call(pay()).await.unwrap().is_replay);

    // It also waits until keys are released.
    let app = App::new(at_most_once(), []);
    app.node.next(Op::Claim, Fault::SlowReply(MS * 500));
    let call = app.start(pay()).await;
    call.abort();
    run_ready_tasks().await;
    assert_eq!(app.layer.handle().drain(Deadline::within(LEASE)).await, 0);
    assert!(app.store.entries().is_empty());
}

#[tokio::test(start_paused = true)]
async fn drain_waits_for_a_queued_result_until_its_deadline() {
    let app = App::new(at_most_once(), []);
    app.node.always(Op::Finish, Fault::Queued(10 * SECOND));
    app.call(pay()).await.unwrap();
    let handle = app.layer.handle();
    let started = Instant::now();
    assert_eq!(handle.drain(Deadline::within(SECOND)).await, 1);
    assert_eq!(started.elapsed(), SECOND);

    assert_eq!(handle.drain(Deadline::NEVER).await, 0);
    assert!(started.elapsed() <= 10 * SECOND + MS);
    assert!(app.call(pay()).await.unwrap().is_replay);
}

fn key_of(app: &App, key: &str) -> StoreKey {
    let handle = app.layer.handle();
    let key = handle.store_key(Scoped::To("acme"), ClientKey::of(key.as_bytes()));
    key.expect("the scope is present")
}

#[tokio::test(start_paused = true)]
async fn purged_key_of_unknown_outcome_runs_again() {
    let app = App::new(at_most_once(), [Act::Reject(Executed::Unknown)]);
    app.call(pay()).await.unwrap_err();
    sleep(LEASE).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::OutcomeUnknown);
    let handle = app.layer.handle();
    let key = key_of(&app, "k-1");
    assert!(app.store.entry(key).is_some());
    assert!(handle.purge(&key).await.unwrap());
    assert!(!handle.purge(&key).await.unwrap());
    assert_eq!(text(&app.call(pay()).await), "run 2");
    let missing = handle.store_key(Scoped::<[u8; 0]>::Missing, ClientKey::of(b"k"));
    assert_eq!(missing, None);
}

/// The key is purged while its handler runs, and another request claims it.
#[tokio::test(start_paused = true)]
async fn key_purged_during_its_execution_can_be_claimed() {
    let app = App::new(
        at_most_once(),
        [Act::RespondAfter(SECOND), Act::RespondAfter(SECOND * 2)],
    );
    let first = app.start(pay()).await;
    app.store.purge(key_of(&app, "k-1"));
    let second = app.start(with_key("k-1", "pay 6")).await;
    assert_eq!(
        text(&first.await.unwrap()),
        "run 1",
        "the purged execution returns its own result"
    );
    assert_eq!(text(&second.await.unwrap()), "run 2");
    assert_eq!(kind(&app.call(pay()).await), Kind::KeyReused);
}

#[tokio::test(start_paused = true)]
async fn reconfigure_replaces_settings_and_rejects_invalid_ones() {
    let app = App::new(at_most_once(), [Act::Hang]);
    let handle = app.layer.handle();
    let _first = app.start(pay()).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    let max = SECOND;
    handle
        .reconfigure(at_most_once().duplicates(Duplicates::Wait { max }))
        .unwrap();
    let started = Instant::now();
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    assert_eq!(started.elapsed(), SECOND);

    let error = handle
        .reconfigure(at_most_once().executions(0))
        .unwrap_err();
    assert_eq!(error.field(), "executions");
    let snapshot = handle.snapshot();
    assert_eq!(
        *snapshot.config(),
        at_most_once().duplicates(Duplicates::Wait { max })
    );
    assert_eq!((snapshot.executing(), snapshot.waiting()), (1, 0));
}

/// After a call has ended, nothing holds its inner service.
#[tokio::test(start_paused = true)]
async fn ended_calls_leave_nothing_behind() {
    let app = App::new(
        at_most_once(),
        [Act::Respond, Act::Fail, Act::Reject(Executed::No)],
    );
    let held = Arc::new(());
    for number in 0..3 {
        let held = Arc::clone(&held);
        let inner = app.handler.service();
        let service = app.layer.layer(tower::service_fn(move |request| {
            let _held = Arc::clone(&held);
            inner.clone().oneshot(request)
        }));
        drop(service.oneshot(with_key(&number.to_string(), "")).await);
    }
    run_ready_tasks().await;
    assert_eq!(Arc::strong_count(&held), 1);
}
