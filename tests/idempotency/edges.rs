//! Tests of interruptions: deadlines, callers that leave, and claims, responses and clocks that are
//! late.

use std::assert_matches;
use std::time::Duration;

use futures::FutureExt as _;
use mainstay::idempotency::{Duplicates, Execution, IdempotencyConfig, StoreDown};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND};
use tokio::time::{Instant, advance, sleep};
use tower::{BoxError, Layer, ServiceExt};

use crate::fixtures::{
    Act, App, LEASE, Request, Response, expect_rejection, just_before, kind, pay, run_ready_tasks,
    text, with_key,
};
use crate::map_store::{Fault, MapStore, Op};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

fn waiting(max: Duration) -> IdempotencyConfig {
    at_most_once().duplicates(Duplicates::Wait { max })
}

/// An endless body is read until the caller's deadline, and nothing is claimed.
#[tokio::test(start_paused = true)]
async fn reading_a_request_ends_at_the_deadline() {
    let app = App::new(at_most_once(), []);
    let started = Instant::now();
    let call = Deadline::within(MS * 100).scope(async { app.call(with_key("k", "slow")).await });
    let rejection = expect_rejection(&call.await);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(started.elapsed(), MS * 100);
    assert_eq!((app.node.operations(Op::Claim), app.handler.runs()), (0, 0));
}

/// The wait for the store ends at the deadline, and the claim is released.
#[tokio::test(start_paused = true)]
async fn wait_for_a_claim_ends_at_the_deadline() {
    for fault in [Fault::Hang, Fault::SlowReply(MS * 900), Fault::LoseReply] {
        let app = App::new(at_most_once(), []);
        app.node.next(Op::Claim, fault);
        app.node.next(Op::Claim, Fault::SlowReply(MS * 900));
        let started = Instant::now();
        let call = Deadline::within(MS * 100).scope(async { app.call(pay()).await });
        assert_eq!(kind(&call.await), Kind::DeadlineExceeded);
        assert_eq!(started.elapsed(), MS * 100, "{fault:?}");
        sleep(SECOND * 3).await;
        assert!(app.store.entries().is_empty(), "{fault:?}");
        assert_eq!(app.handler.runs(), 0, "{fault:?}");
    }
}

/// A store that hangs does not prolong the maximum wait.
#[tokio::test(start_paused = true)]
async fn waiter_is_rejected_in_time_while_the_store_hangs() {
    let app = App::new(waiting(SECOND), [Act::Hang]);
    let _first = app.start(pay()).await;
    let started = Instant::now();
    let second = app.start(pay()).await;
    app.node.always(Op::Claim, Fault::Hang);
    assert_eq!(kind(&second.await.unwrap()), Kind::InFlight);
    assert_eq!(started.elapsed(), SECOND);
    assert_eq!(app.layer.handle().snapshot().waiting(), 0);
}

/// With `StoreDown::Run`, a duplicate that waits does not run beside the first request if the store
/// fails.
#[tokio::test(start_paused = true)]
async fn waiter_never_runs_without_a_claim() {
    let config = waiting(SECOND * 10).store_down(StoreDown::Run);
    let app = App::new(config, [Act::RespondAfter(SECOND * 5)]);
    let first = app.start(pay()).await;
    let second = app.start(pay()).await;
    app.node.always(Op::Claim, Fault::Error);
    let rejection = expect_rejection(&second.await.unwrap());
    assert_eq!(rejection.kind(), Kind::StoreUnavailable);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_eq!(app.handler.runs(), 1);
}

/// With one execution, only one background task is allowed too.
#[tokio::test(start_paused = true)]
async fn abandoned_claim_is_released_with_one_execution_allowed() {
    let app = App::new(at_most_once().executions(1), []);
    app.node.next(Op::Claim, Fault::SlowReply(MS * 100));
    let call = app.start(pay()).await;
    call.abort();
    sleep(SECOND).await;
    assert!(app.store.entries().is_empty());
    assert_eq!(text(&app.call(pay()).await), "run 1");
}

/// The store continues a claim after its caller has gone. The claim is released as soon as it is
/// granted.
#[tokio::test(start_paused = true)]
async fn abandoned_claim_is_released_when_it_is_granted() {
    let app = App::new(at_most_once(), []);
    app.node.next(Op::Claim, Fault::Apart(MS * 100));
    let call = app.start(pay()).await;
    call.abort();
    sleep(MS * 99).await;
    assert_eq!(app.node.operations(Op::Release), 0);
    sleep(MS * 2).await;
    assert_eq!(text(&app.call(pay()).await), "run 1");
}

/// The store applies a claim after its release. Nothing ran, so the key must not count as lost.
#[tokio::test(start_paused = true)]
async fn claim_that_arrives_after_its_release_is_released_again() {
    for config in [at_most_once(), at_most_once().executions(1)] {
        let app = App::new(config, []);
        app.node.next(Op::Claim, Fault::Late(SECOND * 3));
        app.node.next(Op::Claim, Fault::Late(SECOND * 4));
        assert_eq!(kind(&app.call(pay()).await), Kind::StoreUnavailable);
        sleep(SECOND * 3 + MS).await;
        assert_eq!(app.store.entries().len(), 1, "it arrived");
        sleep(LEASE / 3).await;
        assert!(app.store.entries().is_empty());
        assert_eq!(text(&app.call(pay()).await), "run 1");
        assert_eq!(app.node.operations(Op::Release), 2, "and no more often");
        let drained = app.layer.handle().drain(Deadline::within(LEASE)).await;
        assert_eq!(drained, 0);
    }
}

/// A panic of the store's client reaches the caller, and the claim is released.
#[tokio::test(start_paused = true)]
async fn store_panic_is_raised_once_and_frees_the_key() {
    let app = App::new(at_most_once(), []);
    app.node.next(Op::Claim, Fault::Panic);
    let panics = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let call = std::panic::AssertUnwindSafe(app.call(pay())).catch_unwind();
    let before = std::panic::take_hook();
    let counts = std::sync::Arc::clone(&panics);
    let here = std::thread::current().id();
    std::panic::set_hook(Box::new(move |_| {
        if std::thread::current().id() == here {
            counts.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }));
    let result = call.await;
    sleep(SECOND).await;
    std::panic::set_hook(before);
    assert!(result.is_err());
    assert_eq!(panics.load(std::sync::atomic::Ordering::Relaxed), 1);
    assert!(app.store.entries().is_empty());
    assert_eq!(text(&app.call(pay()).await), "run 1");
}

/// The heartbeat cannot run while the handler blocks its thread. `is_lease_lost` is still correct.
#[tokio::test(start_paused = true)]
async fn blocked_handler_sees_its_lost_lease() {
    let app = App::new(at_most_once(), []);
    let inner = tower::service_fn(|_: Request| async {
        let execution = Execution::current().unwrap();
        // Only the clock advances; no task runs.
        let _ = advance(just_before(LEASE)).now_or_never();
        let before = execution.is_lease_lost();
        let _ = advance(MS).now_or_never();
        let after = execution.is_lease_lost();
        Err::<Response, BoxError>(format!("{before} {after}").into())
    });
    let result = app.layer.layer(inner).oneshot(pay()).await;
    assert_eq!(result.unwrap_err().to_string(), "false true");
}

/// A handler that keeps its execution after the end does not see a lost lease later.
#[tokio::test(start_paused = true)]
async fn lease_cannot_be_lost_after_the_execution_ended() {
    let app = App::new(at_most_once(), []);
    app.call(pay()).await.unwrap();
    let execution = app.handler.runs.lock().unwrap()[0]
        .execution
        .clone()
        .unwrap();
    sleep(LEASE * 2).await;
    assert!(!execution.is_lease_lost());
}

/// If the lease ended before the execution did, it counts as lost, even though the heartbeat could
/// not report it.
#[tokio::test(start_paused = true)]
async fn lease_state_is_frozen_when_the_execution_ends() {
    let app = App::new(at_most_once(), []);
    let kept = std::sync::Arc::new(std::sync::Mutex::new(None));
    for (key, time, is_lost) in [("k-1", just_before(LEASE), false), ("k-2", LEASE, true)] {
        let keeps = std::sync::Arc::clone(&kept);
        let inner = tower::service_fn(move |_: Request| {
            let _ = advance(time).now_or_never();
            *keeps.lock().unwrap() = Execution::current();
            std::future::ready(Err::<Response, BoxError>("late".into()))
        });
        let result = app.layer.layer(inner).oneshot(with_key(key, "")).await;
        assert_eq!(result.unwrap_err().to_string(), "late");
        let mut execution = kept.lock().unwrap().take().unwrap();
        assert_eq!(execution.is_lease_lost(), is_lost);
        sleep(LEASE).await;
        assert_eq!(execution.is_lease_lost(), is_lost);
        assert_eq!(execution.lease_lost().now_or_never().is_some(), is_lost);
    }
}

/// Only the clock of the store decides about leases.
#[tokio::test(start_paused = true)]
async fn lease_follows_the_clock_of_the_store() {
    let again = IdempotencyConfig::at_least_once()
        .lease(LEASE * 200)
        .ceiling(LEASE * 400);
    let store = MapStore::with_own_clock();
    let first = App::with(&store, again, [Act::RespondAfter(LEASE * 300)]);
    let first_call = first.start(pay()).await;
    first.node.always(Op::Renew, Fault::Hang);

    // More than an hour passes for all clients, but not for the store.
    advance(LEASE * 200).await;
    run_ready_tasks().await;
    let fast = App::with(&store, again, []);
    assert_eq!(kind(&fast.call(pay()).await), Kind::InFlight);

    // Now the same time passes for the store, but not for the clients.
    store.advance(just_before(LEASE * 200));
    assert_eq!(kind(&fast.call(pay()).await), Kind::InFlight);
    store.advance(MS);
    assert_eq!(text(&fast.call(pay()).await), "run 1");
    assert_eq!(fast.handler.attempts(), [2]);
    let late = first_call.await.unwrap().unwrap();
    assert!(late.is_replay, "{late:?}");
}

/// An empty scope counts as missing.
#[tokio::test(start_paused = true)]
async fn empty_scope_is_rejected() {
    let app = App::new(at_most_once(), []);
    let nameless = Request {
        tenant: Some(""),
        ..pay()
    };
    assert_eq!(kind(&app.call(nameless).await), Kind::ScopeMissing);
    assert_eq!((app.node.operations(Op::Claim), app.handler.runs()), (0, 0));
}

/// The caller leaves after each possible number of polls, with a slow store. Afterwards, either
/// nothing ran and the key is free, or the request ran once and its result is stored.
#[tokio::test(start_paused = true)]
async fn caller_can_leave_at_any_poll() {
    for (has_other, is_granted_late) in [(false, false), (false, true), (true, false)] {
        let mut kept = 0;
        let mut polls = 0;
        loop {
            let config = waiting(SECOND * 10).executions(2);
            let reject = Act::RejectAfter(MS * 40, Executed::No);
            let first = if has_other {
                reject
            } else {
                Act::RespondAfter(MS * 40)
            };
            let app = App::new(config, [first, Act::RespondAfter(MS * 40)]);
            app.node.is_down(Fault::SlowReply(MS * 7));
            if is_granted_late {
                app.node.next(Op::Claim, Fault::LoseReply);
                app.node.next(Op::Finish, Fault::LoseReply);
            }
            let other = has_other.then_some(app.start(pay()).await);
            let mut call = Box::pin(app.call(pay()));
            let mut is_over = false;
            for _ in 0..polls {
                is_over = futures::poll!(&mut call).is_ready();
                if is_over {
                    break;
                }
                sleep(MS).await;
            }
            drop(call);
            drop(other);
            sleep(SECOND * 11).await;
            let seen = (
                app.store.entries().len(),
                app.handler.runs() - usize::from(has_other),
            );
            assert_matches!(seen, (0, 0) | (1, 1), "after {polls} polls: {seen:?}");
            kept += seen.1;
            let snapshot = app.layer.handle().snapshot();
            assert_eq!((snapshot.executing(), snapshot.waiting()), (0, 0));
            assert_eq!(
                app.layer
                    .handle()
                    .drain(Deadline::within(Duration::ZERO))
                    .await,
                0
            );
            if is_over {
                break;
            }
            polls += 1;
        }
        assert!(polls > 40 && kept > 1, "{polls} polls, {kept} kept");
    }
}

/// The lease starts when the claim is sent, however late the response is.
#[tokio::test(start_paused = true)]
async fn lease_is_measured_from_when_the_claim_was_sent() {
    let slow = Fault::SlowReply(MS * 900);
    for (first, operations) in [(slow, 0), (Fault::Error, 0), (Fault::Hang, 1)] {
        let app = App::new(at_most_once(), [Act::UntilLost]);
        app.node.next(Op::Claim, first);
        app.node.next(Op::Claim, slow);
        app.node.always(Op::Renew, Fault::Error);
        let started = Instant::now();
        assert_eq!(kind(&app.call(pay()).await), Kind::Timeout);
        assert_eq!(started.elapsed(), LEASE + SECOND * operations, "{first:?}");
    }
}

/// One lost response causes no rejection, not even with `strict_finish`.
#[tokio::test(start_paused = true)]
async fn finish_is_repeated_once_before_a_strict_rejection() {
    for fault in [Fault::LoseReply, Fault::Error, Fault::Hang] {
        let app = App::new(at_most_once().strict_finish(true), []);
        app.node.next(Op::Finish, fault);
        assert_eq!(text(&app.call(pay()).await), "run 1", "{fault:?}");
        assert_eq!(app.node.operations(Op::Finish), 2);
    }
}
