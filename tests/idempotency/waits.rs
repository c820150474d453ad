//! Tests of waiting duplicates: handover, limits, deadlines and callers that leave.

use std::time::Duration;

use futures::future::join_all;
use mainstay::idempotency::{Duplicates, IdempotencyConfig};
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};

use crate::fixtures::{
    Act, App, LEASE, expect_rejection, kind, pay, run_ready_tasks, text, with_key,
};
use crate::map_store::{Fault, MapStore, Op};

fn waiting(max: Duration) -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
        .duplicates(Duplicates::Wait { max })
        .waiters_per_key(1000)
}

fn waiting_count(app: &App) -> u32 {
    app.layer.handle().snapshot().waiting()
}

#[tokio::test(start_paused = true)]
async fn waiting_duplicate_gets_a_replay() {
    let app = App::new(waiting(SECOND * 10), [Act::RespondAfter(SECOND * 3)]);
    let started = Instant::now();
    let (first, second) = tokio::join!(app.call(pay()), app.call(pay()));
    let (first, second) = (first.unwrap(), second.unwrap());
    assert_eq!(first.text, second.text);
    assert!(!first.is_replay && second.is_replay);
    assert_eq!(app.handler.runs(), 1);
    assert!(
        started.elapsed() < SECOND * 4,
        "the wait ends soon after the first request"
    );
    assert_eq!(waiting_count(&app), 0);
}

#[tokio::test(start_paused = true)]
async fn one_waiter_runs_after_the_first_request_fails() {
    for nodes in [1, 5] {
        let store = MapStore::default();
        let reject = Act::RejectAfter(SECOND, Executed::No);
        let open = || App::with(&store, waiting(SECOND * 10), []);
        let first = App::with(
            &store,
            waiting(SECOND * 10),
            [reject, Act::RespondAfter(SECOND)],
        );
        let mut apps = vec![first];
        apps.extend((1..nodes).map(|_| open()));
        let calls = (0..100).map(|at| apps[at % nodes].call(pay()));
        let results = join_all(calls).await;
        let runs: usize = apps.iter().map(|app| app.handler.runs()).sum();
        assert_eq!(runs, 2);
        let failed: Vec<_> = results.iter().filter(|result| result.is_err()).collect();
        assert_eq!(failed.len(), 1);
        assert_eq!(kind(failed[0]), Kind::CircuitOpen);
        let executed = results.iter().flatten().filter(|result| !result.is_replay);
        assert_eq!(executed.count(), 1);
        let mut texts: Vec<_> = results
            .iter()
            .flatten()
            .map(|result| &result.text)
            .collect();
        texts.dedup();
        assert_eq!(texts.len(), 1, "{texts:?}");
        assert!(apps.iter().all(|app| waiting_count(app) == 0));
    }
}

/// A waiter that leaves at any moment releases its permit, and does not affect the others.
#[tokio::test(start_paused = true)]
async fn waiter_that_leaves_releases_its_permit() {
    for stay in [0, 1, 24, 25, 26, 400, 999] {
        let app = App::new(waiting(SECOND * 10), [Act::RespondAfter(SECOND * 2)]);
        let first = app.start(pay()).await;
        let leaves = app.start(pay()).await;
        let stays = app.start(pay()).await;
        assert_eq!(waiting_count(&app), 2);
        sleep(MS * stay).await;
        leaves.abort();
        run_ready_tasks().await;
        assert_eq!(waiting_count(&app), 1);
        assert_eq!(text(&first.await.unwrap()), "run 1");
        assert!(stays.await.unwrap().unwrap().is_replay);
        assert_eq!((waiting_count(&app), app.handler.runs()), (0, 1));
    }
}

/// A waiter that leaves just after it was granted the key releases the key.
#[tokio::test(start_paused = true)]
async fn waiter_that_leaves_with_the_claim_releases_it() {
    let reject = Act::RejectAfter(SECOND, Executed::No);
    let app = App::new(waiting(SECOND * 10), [reject]);
    let first = app.start(pay()).await;
    let second = app.start(pay()).await;
    app.node.always(Op::Claim, Fault::SlowReply(MS * 300));
    assert_eq!(kind(&first.await.unwrap()), Kind::CircuitOpen);
    while app.store.entries().is_empty() {
        sleep(MS).await;
    }
    second.abort();
    sleep(SECOND).await;
    assert!(app.store.entries().is_empty());
    assert_eq!((waiting_count(&app), app.handler.runs()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn waiter_is_rejected_after_its_maximum_wait() {
    for max in [MS, MS * 30, SECOND * 10] {
        let app = App::new(waiting(max), [Act::Hang]);
        let _first = app.start(pay()).await;
        let started = Instant::now();
        let rejection = expect_rejection(&app.call(pay()).await);
        assert_eq!(rejection.kind(), Kind::InFlight);
        assert_eq!(rejection.executed(), Executed::No);
        assert!(rejection.retry_after().is_some());
        assert_eq!(started.elapsed(), max);
        assert_eq!((waiting_count(&app), app.handler.runs()), (0, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_is_rejected_at_its_deadline() {
    let app = App::new(waiting(SECOND * 10), [Act::Hang]);
    let _first = app.start(pay()).await;
    let started = Instant::now();
    let call = Deadline::within(SECOND).scope(async { app.call(pay()).await });
    let rejection = expect_rejection(&call.await);
    assert_eq!(rejection.kind(), Kind::DeadlineExceeded);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(started.elapsed(), SECOND);

    // A call whose deadline has passed claims nothing.
    let operations = app.node.operations(Op::Claim);
    let call =
        Deadline::within(Duration::ZERO).scope(async { app.call(with_key("new", "")).await });
    assert_eq!(kind(&call.await), Kind::DeadlineExceeded);
    assert_eq!(app.node.operations(Op::Claim), operations);
}

#[tokio::test(start_paused = true)]
async fn reused_key_does_not_wait() {
    let app = App::new(waiting(SECOND * 10), [Act::Hang]);
    let _first = app.start(pay()).await;
    let started = Instant::now();
    assert_eq!(
        kind(&app.call(with_key("k-1", "pay 6")).await),
        Kind::KeyReused
    );
    assert_eq!(started.elapsed(), Duration::ZERO);
    assert_eq!(waiting_count(&app), 0);
}

#[tokio::test(start_paused = true)]
async fn waiting_duplicates_are_limited_per_key_and_in_total() {
    let config = waiting(SECOND * 10).waiters_per_key(2).waiters(3);
    let app = App::new(config, [Act::Hang, Act::Hang]);
    let (a, b) = (|| with_key("a", ""), || with_key("b", ""));
    let _running = (app.start(a()).await, app.start(b()).await);
    let first = app.start(a()).await;
    let _second = app.start(a()).await;
    let rejection = expect_rejection(&app.call(a()).await);
    assert_eq!(rejection.kind(), Kind::TooManyWaiters);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.retry_after(), Some(SECOND));
    let _third = app.start(b()).await;
    assert_eq!(kind(&app.call(b()).await), Kind::TooManyWaiters);
    assert_eq!(waiting_count(&app), 3);
    first.abort();
    run_ready_tasks().await;
    let _fourth = app.start(b()).await;
    assert_eq!(waiting_count(&app), 3);

    let none = App::new(waiting(SECOND).waiters(0), [Act::Hang]);
    let _running = none.start(a()).await;
    assert_eq!(kind(&none.call(a()).await), Kind::TooManyWaiters);
}

/// The first execution is lost.
#[tokio::test(start_paused = true)]
async fn waiters_for_a_lost_execution_follow_on_lapse() {
    let store = MapStore::default();
    let dead = App::with(&store, waiting(LEASE * 2), [Act::Hang]);
    let _first = dead.start(pay()).await;
    dead.node.is_down(Fault::Hang);
    let started = Instant::now();
    let app = App::with(&store, waiting(LEASE * 2), []);
    let results = join_all((0..10).map(|_| app.call(pay()))).await;
    assert!(
        results
            .iter()
            .all(|result| kind(result) == Kind::OutcomeUnknown)
    );
    assert!(started.elapsed() < LEASE + SECOND);

    let again = IdempotencyConfig::at_least_once().duplicates(Duplicates::Wait { max: LEASE * 2 });
    let dead = App::with(&store, again, [Act::Hang]);
    let _first = dead.start(with_key("k-2", "")).await;
    dead.node.is_down(Fault::Hang);
    let app = App::with(&store, again, [Act::RespondAfter(SECOND)]);
    let results = join_all((0..10).map(|_| app.call(with_key("k-2", "")))).await;
    assert!(results.iter().all(|result| text(result) == "run 1"));
    assert_eq!(app.handler.attempts(), [2]);
}

/// The number of claims is limited, whether the store signals changes all the time or never.
#[tokio::test(start_paused = true)]
async fn waiters_limit_their_claims() {
    let app = App::new(waiting(SECOND * 10), [Act::Hang]);
    let _first = app.start(pay()).await;
    app.call(pay()).await.unwrap_err();
    let operations = app.node.operations(Op::Claim);
    assert!(
        (15..80).contains(&operations),
        "{operations} times in ten seconds"
    );

    let store = app.store.clone();
    tokio::spawn(async move {
        loop {
            store.purge(mainstay::idempotency::StoreKey::from_bytes([0; 32]));
            tokio::task::yield_now().await;
            sleep(MS).await;
        }
    });
    let before = app.node.operations(Op::Claim);
    app.call(pay()).await.unwrap_err();
    let operations = app.node.operations(Op::Claim) - before;
    assert!(operations <= 2001, "{operations} times in ten seconds");
}
