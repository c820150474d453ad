//! Tests of one claim, from its grant to its end: duplicates, callers that leave, scopes,
//! retention.

use std::assert_matches;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use mainstay::idempotency::{IdempotencyConfig, Stored};
use mainstay::{Executed, Kind};
use test_support::{MS, SECOND};
use tokio::time::sleep;

use crate::fixtures::{
    Act, App, LEASE, Request, expect_rejection, just_before, kind, pay, run_ready_tasks, text,
    with_key, without_key,
};
use crate::map_store::{Fault, Op, State};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

fn at_least_once() -> IdempotencyConfig {
    IdempotencyConfig::at_least_once()
}

#[tokio::test(start_paused = true)]
async fn concurrent_duplicate_is_rejected_with_a_retry_hint() {
    let app = App::new(at_most_once(), [Act::RespondAfter(SECOND)]);
    let (first, second) = tokio::join!(app.call(pay()), app.call(pay()));
    assert_eq!(text(&first), "run 1");
    let rejection = expect_rejection(&second);
    assert_eq!(rejection.kind(), Kind::InFlight);
    assert_eq!(rejection.executed(), Executed::No);
    assert_eq!(rejection.retry_after(), Some(SECOND));
    assert_eq!(app.handler.runs(), 1);

    let third = app.call(pay()).await.unwrap();
    assert!(third.is_replay && third.text == "run 1");
    assert!(!first.unwrap().is_replay);
    assert_eq!(app.handler.runs(), 1);
}

/// An execution may end at any moment, long before its lease.
#[tokio::test(start_paused = true)]
async fn retry_hint_does_not_depend_on_the_lease() {
    let config = at_most_once().lease(LEASE * 4);
    let app = App::new(config, [Act::Hang]);
    app.node.always(Op::Renew, Fault::Hang);
    let _first = app.start(pay()).await;
    let mut hints = Vec::new();
    for _ in 0..2 {
        let rejection = expect_rejection(&app.call(pay()).await);
        hints.push(rejection.retry_after().unwrap());
        sleep(just_before(LEASE * 4)).await;
    }
    assert_eq!(hints, [SECOND; 2]);
}

#[tokio::test(start_paused = true)]
async fn reused_key_is_rejected_in_every_state() {
    for config in [at_most_once(), at_least_once()] {
        let app = App::new(config, [Act::RespondAfter(SECOND), Act::Huge, Act::Hang]);
        let other = |key| with_key(key, "pay 500");
        let first = app.start(with_key("a", "pay 5")).await;
        assert_eq!(
            kind(&app.call(other("a")).await),
            Kind::KeyReused,
            "pending"
        );
        assert_eq!(text(&first.await.unwrap()), "run 1");
        assert_eq!(kind(&app.call(other("a")).await), Kind::KeyReused, "done");

        app.call(with_key("b", "pay 5")).await.unwrap();
        assert_eq!(
            kind(&app.call(other("b")).await),
            Kind::KeyReused,
            "tombstone"
        );

        app.node.always(Op::Renew, Fault::Hang);
        let _lost = app.start(with_key("c", "pay 5")).await;
        sleep(LEASE).await;
        let rejection = expect_rejection(&app.call(other("c")).await);
        assert_eq!(rejection.kind(), Kind::KeyReused, "lapsed");
        assert_eq!(rejection.executed(), Executed::No);
        assert_eq!(app.handler.runs(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn handler_continues_after_its_caller_leaves() {
    let app = App::new(at_most_once(), [Act::RespondAfter(SECOND)]);
    let call = app.start(pay()).await;
    call.abort();
    run_ready_tasks().await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    sleep(SECOND + MS).await;
    let replay = app.call(pay()).await.unwrap();
    assert!(replay.is_replay && replay.text == "run 1");
    assert_eq!(app.handler.runs(), 1);
    assert_eq!(app.layer.handle().snapshot().executing(), 0);
}

/// The caller leaves while the claim is pending. The claim is released, and nothing runs.
#[tokio::test(start_paused = true)]
async fn caller_that_leaves_during_the_claim_frees_the_key() {
    for fault in [
        Fault::Delay(MS * 100),
        Fault::SlowReply(MS * 100),
        Fault::LoseReply,
        Fault::Hang,
    ] {
        let app = App::new(at_most_once(), []);
        app.node.next(Op::Claim, fault);
        app.node.next(Op::Claim, Fault::SlowReply(MS * 100));
        let call = app.start(pay()).await;
        call.abort();
        sleep(SECOND * 2).await;
        assert!(app.store.entries().is_empty(), "{fault:?}");
        assert_eq!(app.handler.runs(), 0, "{fault:?}");
        assert_eq!(text(&app.call(pay()).await), "run 1", "{fault:?}");
    }
}

/// A call that is dropped before its first poll sends nothing to the store.
#[tokio::test(start_paused = true)]
async fn unpolled_call_claims_nothing() {
    let app = App::new(at_most_once(), []);
    drop(app.call(pay()));
    let mut service = app.service.clone();
    drop(tower::Service::call(&mut service, pay()));
    run_ready_tasks().await;
    assert_eq!(app.node.operations(Op::Claim), 0);
}

#[tokio::test(start_paused = true)]
async fn handler_panic_reaches_the_caller_and_outcome_is_unknown() {
    for (config, after) in [(at_most_once(), None), (at_least_once(), Some("run 2"))] {
        for act in [Act::Panic, Act::PanicAfter(SECOND)] {
            let app = App::new(config, [act]);
            let call = AssertUnwindSafe(app.call(pay())).catch_unwind().await;
            let panic = call.expect_err("it panicked");
            assert_eq!(panic.downcast_ref::<&str>(), Some(&"scripted panic"));

            assert_eq!(app.layer.handle().snapshot().executing(), 0);
            let result = app.call(pay()).await;
            if let Some(run) = after {
                assert_eq!(text(&result), run);
                assert_eq!(app.handler.attempts(), [1, 2]);
            } else {
                let rejection = expect_rejection(&result);
                assert_eq!(rejection.kind(), Kind::OutcomeUnknown);
                assert_eq!(rejection.executed(), Executed::Unknown);
                assert_eq!(rejection.retry_after(), None, "to wait does not help");
            }
            assert_eq!(
                text(&app.call(with_key("k-2", "pay 5")).await).get(..3),
                Some("run")
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn result_is_stored_after_the_store_lost_its_data() {
    let app = App::new(at_most_once(), [Act::RespondAfter(SECOND)]);
    let first = app.start(pay()).await;
    app.store.flush();
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_matches!(app.store.only().state, State::Done(Stored::Record(_)));
    assert!(app.call(pay()).await.unwrap().is_replay);
}

#[tokio::test(start_paused = true)]
async fn unreadable_request_claims_nothing() {
    let app = App::new(at_most_once(), []);
    for (request, expected) in [
        (with_key("k", "too large"), Kind::BodyTooLarge),
        (with_key("k", "broken"), Kind::BodyFailed),
        (with_key("malformed", ""), Kind::KeyMalformed),
    ] {
        let rejection = expect_rejection(&app.call(request).await);
        assert_eq!(
            (rejection.kind(), rejection.executed()),
            (expected, Executed::No)
        );
    }
    assert_eq!(app.node.operations(Op::Claim), 0);
    assert_eq!(app.handler.runs(), 0);
}

#[tokio::test(start_paused = true)]
async fn scopes_share_no_keys_and_missing_scope_is_rejected() {
    let app = App::new(at_most_once(), []);
    let of = |tenant| Request {
        tenant,
        ..with_key("k", "pay 5")
    };
    assert_eq!(text(&app.call(of(Some("a"))).await), "run 1");
    assert_eq!(text(&app.call(of(Some("b"))).await), "run 2");
    assert!(app.call(of(Some("a"))).await.unwrap().is_replay);
    assert_eq!(kind(&app.call(of(None)).await), Kind::ScopeMissing);
    assert_eq!(app.handler.runs(), 2);

    // Moving text between scope and key gives another key.
    let split = |tenant, key: &str| Request {
        tenant: Some(tenant),
        ..with_key(key, "pay 5")
    };
    app.call(split("x|y", "z")).await.unwrap();
    assert!(!app.call(split("x", "y|z")).await.unwrap().is_replay);
}

/// A request without a key needs no scope either.
#[tokio::test(start_paused = true)]
async fn request_without_a_key_is_forwarded() {
    let app = App::new(at_most_once(), [Act::Respond, Act::Fail, Act::Respond]);
    assert_eq!(text(&app.call(without_key()).await), "run 1");
    assert!(app.call(without_key()).await.is_err());
    assert_eq!(text(&app.call(without_key()).await), "run 3");
    assert!(app.handler.attempts().iter().all(|attempt| *attempt == 0));
    assert_eq!(app.node.operations(Op::Claim), 0);
}

#[tokio::test(start_paused = true)]
async fn result_is_replayed_until_its_retention_ends() {
    let config = at_most_once().retention(SECOND * 600);
    let app = App::new(config, [Act::RespondAfter(SECOND * 100)]);
    app.call(pay()).await.unwrap();
    sleep(just_before(SECOND * 600)).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
    sleep(MS).await;
    assert_eq!(text(&app.call(pay()).await), "run 2");

    // An execution that takes longer than the retention keeps its key.
    let config = at_most_once().ceiling(LEASE * 2).retention(LEASE * 2);
    let app = App::new(config, [Act::RespondAfter(LEASE * 2 + SECOND)]);
    let first = app.start(pay()).await;
    sleep(LEASE * 2).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert!(app.call(pay()).await.unwrap().is_replay);
}
