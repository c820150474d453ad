//! Tests that poll a call manually. With a store that responds at once, everything happens between
//! two polls.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Waker};

use futures::FutureExt as _;
use mainstay::idempotency::{
    ByMessageId, DoneOnly, IdempotencyConfig, IdempotencyLayer, MemoryStore, MemoryStoreConfig,
};
use mainstay::{Deadline, Kind};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer, Service, ServiceExt};

use crate::fixtures::{Act, App, LEASE, kind, pay, run_ready_tasks, text, with_key};
use crate::map_store::{Fault, MapStore, Op};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

/// A request runs after its first poll, even if no second poll follows. Without a first poll,
/// nothing is claimed.
#[tokio::test(start_paused = true)]
async fn execution_starts_with_the_first_poll() {
    for act in [Act::Respond, Act::RespondAfter(MS * 10)] {
        for polls in [0, 1, 2] {
            let app = App::new(at_most_once(), [act]);
            let mut call = Box::pin(app.call(pay()));
            for _ in 0..polls {
                assert!(futures::poll!(&mut call).is_pending());
            }
            drop(call);
            sleep(SECOND).await;
            let ran = usize::from(polls > 0);
            assert_eq!((app.handler.runs(), app.store.entries().len()), (ran, ran));
            if polls > 0 {
                let replay = app.call(pay()).await.unwrap();
                assert!(replay.is_replay && replay.text == "run 1");
            }
            assert_eq!(app.layer.handle().snapshot().executing(), 0);
        }
    }
}

/// The execution is detached from the first poll on, and ends even if its caller no longer polls.
#[tokio::test(start_paused = true)]
async fn execution_continues_while_its_caller_does_not_poll() {
    let app = App::new(at_most_once(), [Act::RespondAfter(LEASE * 3)]);
    let mut call = Box::pin(app.call(pay()));
    assert!(futures::poll!(&mut call).is_pending());
    sleep(LEASE * 2).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight, "renewed");
    sleep(LEASE * 2).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
    let result = call.now_or_never().expect("the call has ended");
    assert_eq!(text(&result), "run 1");
    assert!(!result.unwrap().is_replay);
}

/// A replay, a mismatch and a duplicate in flight each get their result in one poll, without a
/// task.
#[tokio::test(start_paused = true)]
async fn duplicate_gets_its_result_in_its_first_poll() {
    let app = App::new(at_most_once(), [Act::Respond, Act::Hang]);
    app.call(pay()).await.unwrap();
    let _running = app.start(with_key("k-2", "pay 5")).await;
    let at_once = |request| {
        app.call(request)
            .now_or_never()
            .expect("ready after one poll")
    };
    assert!(at_once(pay()).unwrap().is_replay);
    assert_eq!(kind(&at_once(with_key("k-1", "pay 6"))), Kind::KeyReused);
    assert_eq!(kind(&at_once(with_key("k-2", "pay 5"))), Kind::InFlight);
    assert_eq!(app.handler.runs(), 2);
}

/// A claim that is finished in the background holds neither the request nor the inner service.
#[tokio::test(start_paused = true)]
async fn pending_claim_does_not_hold_the_inner_service() {
    for leaves_by_deadline in [false, true] {
        let held = Arc::new(());
        let app = App::new(at_most_once(), []);
        app.node.always(Op::Claim, Fault::SlowReply(MS * 900));
        let inner = tower::service_fn({
            let held = Arc::clone(&held);
            move |_: crate::fixtures::Request| {
                let _ = &held;
                futures::future::pending::<crate::fixtures::CallResult>()
            }
        });
        let service = app.layer.layer(inner);
        let before = Arc::strong_count(&held);
        let mut call = Box::pin(async {
            let call = async { service.clone().oneshot(pay()).await };
            if leaves_by_deadline {
                let rejected = Deadline::within(MS * 10).scope(call).await;
                assert_eq!(kind(&rejected), Kind::DeadlineExceeded);
            } else {
                drop(call.await);
            }
        });
        assert!(futures::poll!(&mut call).is_pending());
        assert_eq!(
            Arc::strong_count(&held),
            before + 1,
            "the call holds a clone"
        );
        if leaves_by_deadline {
            call.await;
        } else {
            drop(call);
        }
        assert_eq!(Arc::strong_count(&held), before);
        assert_eq!(app.store.entries().len(), 1, "claimed");
        sleep(SECOND).await;
        assert!(app.store.entries().is_empty(), "and released");
        assert_eq!(app.handler.runs(), 0);
    }
}

/// The same for the request itself.
#[tokio::test(start_paused = true)]
async fn pending_claim_does_not_hold_the_request() {
    let node = MapStore::default().node();
    node.always(Op::Claim, Fault::SlowReply(MS * 900));
    let id = ByMessageId::new(|_: &Arc<()>| Some([7]));
    let done = DoneOnly::new().response(|| ());
    let layer = IdempotencyLayer::new("m", at_most_once(), id, done, node).unwrap();
    let inner = tower::service_fn(async |_: Arc<()>| Ok::<(), BoxError>(()));
    let held = Arc::new(());
    let service = layer.single_tenant().layer(inner);
    let mut call = Box::pin(service.oneshot(Arc::clone(&held)));
    assert!(futures::poll!(&mut call).is_pending());
    assert_eq!(Arc::strong_count(&held), 2);
    drop(call);
    assert_eq!(Arc::strong_count(&held), 1);
}

/// Outside a runtime, a claim could not be released. So none is sent.
#[test]
fn nothing_is_claimed_outside_a_runtime() {
    let app = App::new(at_most_once(), []);
    let call = AssertUnwindSafe(|| app.call(pay()).now_or_never());
    assert!(catch_unwind(call).is_err());
    assert_eq!(app.node.operations(Op::Claim), 0);
    assert!(app.store.entries().is_empty());
}

/// Calls that need no wait create no timer, so they work on a runtime without time.
#[test]
fn immediate_store_needs_no_timer() {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    runtime.unwrap().block_on(async {
        let store = MemoryStore::new(MemoryStoreConfig::default()).unwrap();
        let id = ByMessageId::new(|id: &u8| Some([*id]));
        let done = DoneOnly::new().response(|| 0);
        let layer = IdempotencyLayer::new("m", at_most_once(), id, done, store).unwrap();
        let mut service = layer
            .single_tenant()
            .layer(tower::service_fn(async |id: u8| Ok::<u8, BoxError>(id)));
        assert_eq!(service.call(7).await.unwrap(), 7);
        assert_eq!(service.call(7).await.unwrap(), 0, "a replay");
    });
}

/// The lease of a handler that is pending at every poll is renewed, whichever poll was pending
/// first.
#[tokio::test(start_paused = true)]
async fn lease_is_renewed_from_the_first_pending_poll() {
    let app = App::new(at_most_once(), [Act::RespondAfter(LEASE * 4)]);
    let started = Instant::now();
    assert_eq!(text(&app.call(pay()).await), "run 1");
    assert_eq!(started.elapsed(), LEASE * 4);
    let renewals = app.node.operations(Op::Renew);
    assert!((11..=12).contains(&renewals), "{renewals} renewals");

    let app = App::new(at_most_once(), [Act::Respond]);
    assert_eq!(text(&app.call(pay()).await), "run 1");
    run_ready_tasks().await;
    assert_eq!(app.node.operations(Op::Renew), 0);
}

/// A dropped call is not polled again.
#[tokio::test(start_paused = true)]
async fn background_release_does_not_wake_the_dropped_call() {
    let app = App::new(at_most_once(), []);
    app.node.always(Op::Claim, Fault::SlowReply(MS * 900));
    let mut call = Box::pin(app.call(pay()));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(call.poll_unpin(&mut cx).is_pending());
    drop(call);
    run_ready_tasks().await;
    sleep(SECOND).await;
    assert_eq!(app.node.operations(Op::Release), 1);
    assert!(app.store.entries().is_empty());
}
