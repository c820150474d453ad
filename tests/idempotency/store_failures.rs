//! Tests of a store that is down, slow or full, or that loses responses.

use mainstay::idempotency::{IdempotencyConfig, StoreDown, Stored};
use mainstay::{Executed, Kind, Rng};
use std::assert_matches;
use std::error::Error as _;
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};

use crate::fixtures::{
    Act, App, LEASE, expect_rejection, kind, layer, pay, run_ready_tasks, text, with_key,
};
use crate::map_store::{Fault, MapStore, Op, State};

fn config() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

#[tokio::test(start_paused = true)]
async fn nothing_runs_if_the_store_fails_twice() {
    for (fault, time) in [
        (Fault::Error, 0),
        (Fault::Hang, 2),
        (Fault::Delay(SECOND * 5), 2),
    ] {
        let app = App::new(config(), []);
        app.node.always(Op::Claim, fault);
        let started = Instant::now();
        let rejection = expect_rejection(&app.call(pay()).await);
        assert_eq!(rejection.kind(), Kind::StoreUnavailable);
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(rejection.retry_after(), Some(SECOND));
        assert!(rejection.source().is_some());
        assert_eq!(started.elapsed(), SECOND * time, "{fault:?}");
        assert_eq!(app.node.operations(Op::Claim), 2);
        assert_eq!(app.handler.runs(), 0);
    }
}

/// A claim that may have been granted is released when the request is rejected.
#[tokio::test(start_paused = true)]
async fn claim_with_lost_replies_is_released_after_rejection() {
    let app = App::new(config(), []);
    app.node.always(Op::Claim, Fault::LoseReply);
    app.node.next(Op::Release, Fault::Error);
    app.node.next(Op::Release, Fault::Error);
    assert_eq!(kind(&app.call(pay()).await), Kind::StoreUnavailable);
    sleep(SECOND).await;
    assert!(app.store.entries().is_empty());
    app.node.always(Op::Claim, Fault::None);
    assert_eq!(text(&app.call(pay()).await), "run 1");
}

/// With `StoreDown::Run`, the request runs, its response is marked, and its result is stored if
/// possible.
#[tokio::test(start_paused = true)]
async fn store_down_run_bypasses_the_claim_and_marks_the_response() {
    let open = config().store_down(StoreDown::Run);
    let app = App::new(open, [Act::RespondAfter(SECOND)]);
    app.node.is_down(Fault::Hang);
    let result = app.call(pay()).await.unwrap();
    assert!(result.is_bypass && !result.is_replay);
    assert_eq!(app.handler.attempts(), [0], "the handler sees no execution");
    assert_eq!(app.node.operations(Op::Renew), 0);

    // The store recovers and stores the result.
    app.node.is_down(Fault::None);
    sleep(SECOND * 20).await;
    let replay = app.call(pay()).await.unwrap();
    assert!(replay.is_replay && !replay.is_bypass);
    assert_eq!(app.handler.runs(), 1);

    // If the store responds, its response counts, whatever `store_down` is.
    assert_eq!(
        kind(&app.call(with_key("k-1", "pay 6")).await),
        Kind::KeyReused
    );
}

/// A bypassed run that fails before it starts releases the key.
#[tokio::test(start_paused = true)]
async fn failed_bypassed_run_releases_a_possible_claim() {
    let open = config().store_down(StoreDown::Run);
    let app = App::new(open, [Act::Reject(Executed::No)]);
    app.node.next(Op::Claim, Fault::LoseReply);
    app.node.next(Op::Claim, Fault::LoseReply);
    assert_eq!(kind(&app.call(pay()).await), Kind::CircuitOpen);
    run_ready_tasks().await;
    assert!(app.store.entries().is_empty());
}

#[tokio::test(start_paused = true)]
async fn claim_is_repeated_by_the_same_owner() {
    for fault in [
        Fault::LoseReply,
        Fault::SlowReply(SECOND * 2),
        Fault::Error,
        Fault::Twice,
    ] {
        let app = App::new(config(), []);
        app.node.next(Op::Claim, fault);
        assert_eq!(text(&app.call(pay()).await), "run 1", "{fault:?}");
        assert_eq!(app.handler.attempts(), [1], "{fault:?}");
        assert_eq!(app.store.only().attempt, 1);
    }
}

/// The first claim arrives after the request has finished.
#[tokio::test(start_paused = true)]
async fn late_claim_does_not_change_a_finished_key() {
    let app = App::new(config(), []);
    app.node.next(Op::Claim, Fault::Late(SECOND * 5));
    assert_eq!(text(&app.call(pay()).await), "run 1");
    sleep(SECOND * 10).await;
    assert_matches!(app.store.only().state, State::Done(_));
    assert!(app.call(pay()).await.unwrap().is_replay);
}

#[tokio::test(start_paused = true)]
async fn finish_is_repeated_after_a_lost_reply() {
    for fault in [
        Fault::LoseReply,
        Fault::SlowReply(SECOND * 2),
        Fault::Error,
        Fault::Twice,
    ] {
        let app = App::new(config(), []);
        app.node.next(Op::Finish, fault);
        assert_eq!(text(&app.call(pay()).await), "run 1", "{fault:?}");
        assert_matches!(app.store.only().state, State::Done(_));
        assert!(app.call(pay()).await.unwrap().is_replay);
    }
}

#[tokio::test(start_paused = true)]
async fn unstored_result_is_returned_and_retried() {
    let app = App::new(config(), []);
    app.node.always(Op::Finish, Fault::Error);
    assert_eq!(text(&app.call(pay()).await), "run 1");
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    assert_eq!(
        app.layer.handle().snapshot().executing(),
        1,
        "it still holds its permit"
    );
    sleep(SECOND * 100).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::OutcomeUnknown);
    app.node.always(Op::Finish, Fault::None);
    sleep(SECOND * 10).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
    assert_eq!(app.layer.handle().snapshot().executing(), 0);
    assert_eq!(app.handler.runs(), 1);
}

/// The retries end at the ceiling.
#[tokio::test(start_paused = true)]
async fn result_is_retried_until_the_ceiling() {
    let node = MapStore::default().node();
    let app = App::with_layer(layer(config(), &node).rng(Rng::seeded(1)), node, []);
    app.node.always(Op::Finish, Fault::Error);
    app.call(pay()).await.unwrap();
    sleep(SECOND * 300).await;
    let operations = app.node.operations(Op::Finish);
    assert!((20..100).contains(&operations), "{operations}");
    sleep(SECOND * 300).await;
    assert_eq!(app.node.operations(Op::Finish), operations);
    assert_eq!(app.layer.handle().snapshot().executing(), 0);
}

#[tokio::test(start_paused = true)]
async fn strict_finish_rejects_and_stores_the_result_later() {
    let app = App::new(config().strict_finish(true), []);
    app.node.next(Op::Finish, Fault::Error);
    app.node.next(Op::Finish, Fault::Error);
    let rejection = expect_rejection(&app.call(pay()).await);
    assert_eq!(rejection.kind(), Kind::StoreUnavailable);
    assert_eq!(rejection.executed(), Executed::Yes);
    sleep(SECOND).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
    assert_eq!(app.handler.runs(), 1);
}

/// A late result does not replace that of another execution.
#[tokio::test(start_paused = true)]
async fn result_after_a_takeover_is_not_stored() {
    let again = IdempotencyConfig::at_least_once();
    let store = MapStore::default();
    let cut_off = App::with(&store, again, []);
    cut_off.node.always(Op::Finish, Fault::Error);
    assert_eq!(text(&cut_off.call(pay()).await), "run 1");
    sleep(LEASE).await;
    let app = App::with(&store, again, [Act::Huge]);
    assert_eq!(text(&app.call(pay()).await), "huge 1");
    cut_off.node.always(Op::Finish, Fault::None);
    sleep(LEASE).await;
    assert_matches!(store.only().state, State::Done(Stored::Tombstone(_)));
    assert_eq!(cut_off.layer.handle().snapshot().executing(), 0);
}

/// A failed release is retried until the key is free.
#[tokio::test(start_paused = true)]
async fn release_is_retried_until_it_succeeds() {
    let app = App::new(config(), [Act::Reject(Executed::No)]);
    for _ in 0..5 {
        app.node.next(Op::Release, Fault::Error);
    }
    assert_eq!(kind(&app.call(pay()).await), Kind::CircuitOpen);
    sleep(SECOND * 10).await;
    assert!(app.store.entries().is_empty());
    assert_eq!(text(&app.call(pay()).await), "run 2");
}

/// The store has no capacity for a new key.
#[tokio::test(start_paused = true)]
async fn full_store_rejects_new_keys_and_still_replays() {
    let app = App::with(&MapStore::with_capacity(1), config(), []);
    assert_eq!(text(&app.call(pay()).await), "run 1");
    let rejection = expect_rejection(&app.call(with_key("k-2", "")).await);
    assert_eq!(rejection.kind(), Kind::StoreFull);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.retry_after(), None, "the time is unknown");
    assert!(app.call(pay()).await.unwrap().is_replay);
    assert_eq!(app.handler.runs(), 1);
}

/// The store has lost its data and has no capacity for the result.
#[tokio::test(start_paused = true)]
async fn result_for_a_full_store_is_retried() {
    let store = MapStore::with_capacity(1);
    let app = App::with(
        &store,
        config(),
        [Act::RespondAfter(SECOND), Act::RespondAfter(SECOND)],
    );
    let first = app.start(pay()).await;
    store.flush();
    let second = app.start(with_key("k-2", "")).await;
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_eq!(text(&second.await.unwrap()), "run 2");
    store.flush();
    sleep(SECOND * 20 + MS).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
}
