//! Tests of leases: dead processes, takeovers, heartbeats and late operations.

use std::assert_matches;

use mainstay::idempotency::IdempotencyConfig;
use mainstay::{Executed, Kind};
use test_support::{MS, SECOND};
use tokio::time::{advance, sleep};

use crate::fixtures::{
    Act, App, LEASE, expect_rejection, just_before, kind, pay, run_ready_tasks, text, with_key,
};
use crate::map_store::{Fault, MapStore, Op, State};

fn at_most_once() -> IdempotencyConfig {
    IdempotencyConfig::at_most_once()
}

fn at_least_once() -> IdempotencyConfig {
    IdempotencyConfig::at_least_once()
}

/// A dead process no longer reaches the store, whether or not its handler had an effect.
#[tokio::test(start_paused = true)]
async fn on_lapse_decides_after_the_lease_of_a_dead_process() {
    for (config, expected) in [(at_most_once(), None), (at_least_once(), Some(2))] {
        let store = MapStore::default();
        let died = App::with(&store, config, [Act::Hang]);
        let _call = died.start(pay()).await;
        died.node.is_down(Fault::Hang);

        let app = App::with(&store, config, []);
        sleep(just_before(LEASE)).await;
        assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
        sleep(MS).await;
        assert_eq!(
            kind(&app.call(with_key("k-1", "pay 6")).await),
            Kind::KeyReused
        );
        let result = app.call(pay()).await;
        match expected {
            None => assert_eq!(kind(&result), Kind::OutcomeUnknown),
            Some(attempt) => {
                assert_eq!(text(&result), "run 1");
                assert_eq!(app.handler.attempts(), [attempt]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn updates_keep_their_position_in_a_long_queue() {
    for wait in [SECOND + MS, 2 * SECOND, 9 * SECOND, 17 * SECOND] {
        let store = MapStore::default();
        let busy = App::with(&store, at_least_once(), [Act::RespondAfter(LEASE * 2)]);
        busy.node.always(Op::Renew, Fault::Queued(wait));
        busy.node.always(Op::Finish, Fault::Queued(wait));
        let first = busy.start(pay()).await;

        let app = App::with(&store, at_least_once(), []);
        sleep(just_before(LEASE * 2)).await;
        assert_eq!(kind(&app.call(pay()).await), Kind::InFlight, "{wait:?}");
        // The caller waits only for the two attempts of `store_timeout`.
        sleep(2 * SECOND + 2 * MS).await;
        assert!(first.is_finished(), "{wait:?}");
        sleep(wait).await;
        assert!(app.call(pay()).await.unwrap().is_replay, "{wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn results_of_a_stall_are_stored_within_their_leases() {
    const KEYS: usize = 200;
    for wait in [300 * MS, 700 * MS, 2 * SECOND, 4 * SECOND] {
        let store = MapStore::default();
        let busy = App::with(&store, at_least_once(), []);
        busy.node.always(Op::Finish, Fault::Hang);
        let request = |number| with_key(&format!("k-{number}"), "pay");
        for number in 0..KEYS {
            drop(busy.start(request(number)).await);
        }
        sleep(5 * SECOND).await;
        busy.node.always(Op::Finish, Fault::Queued(wait));
        sleep(LEASE).await;

        let app = App::with(&store, at_least_once(), []);
        for number in 0..KEYS {
            app.call(request(number)).await.unwrap();
        }
        assert_eq!(app.handler.runs(), 0, "{wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_reply_after_a_queue_ends_at_the_store_timeout() {
    let store = MapStore::default();
    let busy = App::with(&store, at_least_once(), [Act::Hang]);
    busy.node.next(Op::Renew, Fault::QueuedToHang(2 * SECOND));
    let _call = busy.start(pay()).await;
    // A third of the lease, the queue, the timeout, and the pause of a tenth of the lease.
    sleep(just_before(LEASE / 3 + 3 * SECOND + LEASE / 10)).await;
    assert_eq!(busy.node.operations(Op::Renew), 1);
    sleep(2 * MS).await;
    assert_eq!(busy.node.operations(Op::Renew), 2);
}

/// Both clients get the stored result, never two different ones.
#[tokio::test(start_paused = true)]
async fn superseded_execution_returns_the_result_of_the_winner() {
    let store = MapStore::default();
    let slow = App::with(&store, at_least_once(), [Act::RespondAfter(LEASE * 2)]);
    slow.node.always(Op::Renew, Fault::Hang);
    let first = slow.start(pay()).await;
    sleep(LEASE).await;

    let app = App::with(&store, at_least_once(), [Act::Fail, Act::Respond]);
    assert!(app.call(with_key("other", "")).await.is_err());
    assert_eq!(text(&app.call(pay()).await), "run 2");
    assert_eq!(app.handler.attempts(), [1, 2]);

    let first = first.await.unwrap().unwrap();
    assert!(first.is_replay, "{first:?}");
    assert_eq!(first.text, "run 2");
}

/// The second execution has not ended yet, or never ends.
#[tokio::test(start_paused = true)]
async fn execution_superseded_by_an_unfinished_one_is_rejected() {
    let store = MapStore::default();
    let slow = App::with(&store, at_least_once(), [Act::RespondAfter(LEASE + SECOND)]);
    slow.node.always(Op::Renew, Fault::Hang);
    let first = slow.start(pay()).await;
    sleep(LEASE).await;
    let app = App::with(&store, at_least_once(), [Act::Hang]);
    let _second = app.start(pay()).await;
    let rejection = expect_rejection(&first.await.unwrap());
    assert_eq!(rejection.kind(), Kind::InFlight);
    assert_eq!(rejection.executed(), Executed::Yes);

    let store = MapStore::default();
    let slow = App::with(&store, at_least_once(), [Act::RespondAfter(LEASE * 3)]);
    slow.node.always(Op::Renew, Fault::Hang);
    let first = slow.start(pay()).await;
    sleep(LEASE).await;
    let app = App::with(&store, at_least_once(), [Act::Panic]);
    let _second = app.start(pay()).await;
    let rejection = expect_rejection(&first.await.unwrap());
    assert_eq!(rejection.kind(), Kind::OutcomeUnknown);
    assert_eq!(rejection.executed(), Executed::Yes);
    assert_eq!(
        app.store.only().attempt,
        2,
        "the lookup did not take the key over"
    );
}

#[tokio::test(start_paused = true)]
async fn late_finish_applies_without_a_takeover() {
    for config in [at_most_once(), at_least_once()] {
        let app = App::new(config, [Act::RespondAfter(LEASE * 2)]);
        app.node.always(Op::Renew, Fault::Hang);
        let first = app.start(pay()).await;
        let result = first.await.unwrap();
        assert_eq!(text(&result), "run 1");
        let replay = app.call(pay()).await.unwrap();
        assert!(replay.is_replay && replay.text == "run 1");
        assert_eq!(app.handler.runs(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn superseded_execution_cannot_release_or_renew() {
    let store = MapStore::default();
    let reject = Act::RejectAfter(LEASE * 2, Executed::No);
    let slow = App::with(&store, at_least_once(), [reject]);
    slow.node.always(Op::Renew, Fault::Delay(LEASE));
    let first = slow.start(pay()).await;
    sleep(LEASE).await;
    let app = App::with(&store, at_least_once(), [Act::RespondAfter(LEASE * 2)]);
    let second = app.start(pay()).await;
    assert_eq!(kind(&first.await.unwrap()), Kind::CircuitOpen);
    let entry = store.only();
    assert_eq!(entry.attempt, 2);
    assert_matches!(entry.state, State::Pending { .. });
    assert_eq!(text(&second.await.unwrap()), "run 1");
}

#[tokio::test(start_paused = true)]
async fn heartbeat_keeps_the_key_for_ten_leases() {
    let app = App::new(
        at_least_once().ceiling(LEASE * 20),
        [Act::RespondAfter(LEASE * 10)],
    );
    let first = app.start(pay()).await;
    for _ in 0..10 {
        sleep(just_before(LEASE)).await;
        assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    }
    assert_eq!(text(&first.await.unwrap()), "run 1");
    assert_eq!(app.handler.runs(), 1);
}

/// At the ceiling, the handler is notified, the renewals stop, and the lease ends.
#[tokio::test(start_paused = true)]
async fn renewal_stops_at_the_ceiling() {
    let app = App::new(at_least_once(), [Act::UntilLost]);
    let started = tokio::time::Instant::now();
    assert_eq!(kind(&app.call(pay()).await), Kind::Timeout);
    assert_eq!(started.elapsed(), SECOND * 300);
    assert!(
        app.store.entries().is_empty(),
        "the rejection released the key"
    );

    let app = App::new(at_least_once(), [Act::Hang]);
    let _first = app.start(pay()).await;
    sleep(just_before(SECOND * 300)).await;
    let execution = app.handler.runs.lock().unwrap()[0]
        .execution
        .clone()
        .unwrap();
    assert!(!execution.is_lease_lost());
    sleep(MS).await;
    run_ready_tasks().await;
    assert!(execution.is_lease_lost());
    let renewals = app.node.operations(Op::Renew);
    sleep(LEASE).await;
    assert_eq!(app.node.operations(Op::Renew), renewals);
    assert_eq!(
        text(&app.call(pay()).await),
        "run 2",
        "the key was taken over"
    );
}

/// The renewal keeps its position in the queue, but the handler does not have to wait for it.
#[tokio::test(start_paused = true)]
async fn queued_renewal_does_not_delay_the_notice_of_a_lost_lease() {
    let app = App::new(at_least_once(), [Act::UntilLost]);
    app.node.always(Op::Renew, Fault::Queued(LEASE * 5));
    let started = tokio::time::Instant::now();
    assert_eq!(kind(&app.call(pay()).await), Kind::Timeout);
    assert_eq!(started.elapsed(), LEASE);
    assert_eq!(app.node.operations(Op::Renew), 1);
}

/// The handler is notified no later than another execution can claim the key.
#[tokio::test(start_paused = true)]
async fn unrenewed_lease_is_lost_when_it_ends() {
    for fault in [Fault::Error, Fault::Hang, Fault::Delay(LEASE)] {
        let app = App::new(at_least_once(), [Act::UntilLost]);
        app.node.always(Op::Renew, fault);
        let started = tokio::time::Instant::now();
        assert_eq!(kind(&app.call(pay()).await), Kind::Timeout);
        assert_eq!(started.elapsed(), LEASE, "{fault:?}");
        assert!(
            app.node.operations(Op::Renew) > 3,
            "the renewal was retried"
        );
    }
    // A single failed renewal has no effect.
    let app = App::new(at_least_once(), [Act::RespondAfter(LEASE * 3)]);
    app.node.next(Op::Renew, Fault::LoseReply);
    app.node.next(Op::Renew, Fault::Error);
    let _call = app.start(pay()).await;
    sleep(LEASE * 2).await;
    let execution = app.handler.runs.lock().unwrap()[0]
        .execution
        .clone()
        .unwrap();
    assert!(!execution.is_lease_lost());
}

/// The store responds that another execution has the key, or that it does not know the key.
#[tokio::test(start_paused = true)]
async fn handler_is_notified_when_the_next_renewal_fails() {
    let app = App::new(at_least_once(), [Act::UntilLost]);
    let call = app.start(pay()).await;
    app.store.flush();
    let started = tokio::time::Instant::now();
    assert_eq!(kind(&call.await.unwrap()), Kind::Timeout);
    assert_eq!(started.elapsed(), LEASE / 3);

    let app = App::new(at_least_once(), [Act::UntilLost, Act::Hang]);
    let call = app.start(pay()).await;
    app.store.purge(app.store.entries()[0].0);
    let _other = app.start(with_key("k-1", "pay 6")).await;
    let started = tokio::time::Instant::now();
    assert_eq!(kind(&call.await.unwrap()), Kind::Timeout);
    assert_eq!(started.elapsed(), LEASE / 3);
}

/// The response to the claim arrives after the lease has ended. Another execution may have the key,
/// so nothing runs.
#[tokio::test(start_paused = true)]
async fn claim_granted_after_its_lease_does_not_run() {
    let config = at_least_once()
        .lease(SECOND)
        .store_timeout(just_before(SECOND));
    let app = App::new(config, []);
    // The clock jumps while the task is not polled, as on a suspended host.
    app.node.next(Op::Claim, Fault::SlowReply(MS));
    let call = app.start(pay()).await;
    advance(SECOND * 2).await;
    let result = call.await.unwrap();
    assert!(result.is_err(), "{result:?}");
    assert_eq!(app.handler.runs(), 0);
    sleep(SECOND).await;
    assert!(app.store.entries().is_empty(), "the key was released");
}
