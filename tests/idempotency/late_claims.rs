//! The first copy of a claim gets no response, and reaches the store after its second copy.

use mainstay::idempotency::IdempotencyConfig;
use mainstay::{Deadline, Executed, Kind};
use test_support::{MS, SECOND};
use tokio::time::{Instant, sleep};

use crate::fixtures::{Act, App, LEASE, kind, pay, text, with_key};
use crate::map_store::{Fault, Op};

/// The reason why a request with a granted claim has no effect.
#[derive(Clone, Copy, Debug)]
enum NotRun {
    HandlerReleases,
    /// The same, but the store fails until the caller has its response.
    FirstReleaseFails,
    CallerLeaves,
    NoExecutionIsFree,
}

impl NotRun {
    /// Sends the request. The first copy of its claim arrives after `delay` seconds.
    async fn send(self, config: IdempotencyConfig, delay: u32) -> App {
        let act = match self {
            Self::HandlerReleases | Self::FirstReleaseFails => Act::FreeAndFail,
            Self::CallerLeaves | Self::NoExecutionIsFree => Act::RespondAfter(SECOND),
        };
        let app = App::new(config.executions(1), [act]);
        if let Self::NoExecutionIsFree = self {
            app.start(with_key("another", "")).await;
        }
        app.node.next(Op::Claim, Fault::Late(SECOND * delay));
        match self {
            Self::HandlerReleases => _ = app.call(pay()).await.unwrap_err(),
            Self::FirstReleaseFails => {
                app.node.next(Op::Release, Fault::Error);
                app.node.next(Op::Release, Fault::Error);
                app.call(pay()).await.unwrap_err();
            }
            Self::CallerLeaves => {
                app.node.next(Op::Claim, Fault::SlowReply(MS * 100));
                app.start(pay()).await.abort();
            }
            Self::NoExecutionIsFree => assert_eq!(kind(&app.call(pay()).await), Kind::BulkheadFull),
        }
        app
    }
}

/// The retry goes to another process, so only a release in the background can free the key.
#[tokio::test(start_paused = true)]
async fn key_that_never_ran_is_free_after_a_late_first_copy() {
    let configs = [
        IdempotencyConfig::at_most_once(),
        IdempotencyConfig::at_least_once(),
    ];
    for not_run in [
        NotRun::HandlerReleases,
        NotRun::FirstReleaseFails,
        NotRun::CallerLeaves,
        NotRun::NoExecutionIsFree,
    ] {
        // The releases follow a third of the lease, and the ceiling.
        for (delay, free_after) in [(2, 11), (9, 11), (11, 301), (45, 301), (299, 301)] {
            for config in configs {
                let app = not_run.send(config, delay).await;
                sleep(SECOND * free_after).await;
                let other = App::with(&app.store, config, []);
                let retry = other.call(pay()).await;
                assert!(retry.is_ok(), "{not_run:?}, {delay} s: {retry:?}");
                assert_eq!(other.handler.attempts(), [1], "{not_run:?}, {delay} s");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retry_to_the_same_process_frees_the_key_at_once() {
    let config = IdempotencyConfig::at_most_once();
    let app = NotRun::HandlerReleases.send(config, 2).await;
    sleep(SECOND * 3).await;
    assert_eq!(app.store.entries().len(), 1, "the first copy has arrived");
    assert_eq!(text(&app.call(pay()).await), "run 2");
}

#[tokio::test(start_paused = true)]
async fn later_releases_leave_the_execution_of_a_retry_alone() {
    let config = IdempotencyConfig::at_most_once();
    let app = NotRun::HandlerReleases.send(config, 5).await;
    let other = App::with(&app.store, config, [Act::RespondAfter(SECOND * 20)]);
    let retry = other.start(pay()).await;
    sleep(SECOND * 15).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    assert_eq!(text(&retry.await.unwrap()), "run 1");
    sleep(SECOND * 600).await;
    assert!(app.call(pay()).await.unwrap().is_replay);
}

#[tokio::test(start_paused = true)]
async fn drain_waits_for_a_second_release_only_after_a_lost_copy() {
    for (first_copy, waits, releases) in [(Fault::None, 0, 1), (Fault::Error, 10, 4)] {
        let config = IdempotencyConfig::at_most_once();
        let app = App::new(config, [Act::Reject(Executed::No)]);
        app.node.next(Op::Claim, first_copy);
        app.call(pay()).await.unwrap_err();
        let started = Instant::now();
        app.layer.handle().drain(Deadline::NEVER).await;
        assert_eq!(started.elapsed(), SECOND * waits);
        sleep(SECOND * 3600).await;
        assert_eq!(app.node.operations(Op::Release), releases);
    }
}

/// A stated limit: the last release is sent at the ceiling.
#[tokio::test(start_paused = true)]
async fn copy_after_the_ceiling_leaves_the_outcome_unknown() {
    let config = IdempotencyConfig::at_most_once();
    let app = NotRun::HandlerReleases.send(config, 301).await;
    sleep(SECOND * 302 + LEASE).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::OutcomeUnknown);
}

/// A stated limit: a request that finds its key in flight sends no release.
#[tokio::test(start_paused = true)]
async fn late_copy_of_a_duplicate_leaves_the_outcome_unknown() {
    let config = IdempotencyConfig::at_most_once();
    let app = App::new(config, [Act::RejectAfter(SECOND, Executed::No)]);
    let first = app.start(pay()).await;
    app.node.next(Op::Claim, Fault::Late(SECOND * 5));
    assert_eq!(kind(&app.call(pay()).await), Kind::InFlight);
    assert_eq!(kind(&first.await.unwrap()), Kind::CircuitOpen);
    sleep(SECOND * 5 + LEASE).await;
    assert_eq!(kind(&app.call(pay()).await), Kind::OutcomeUnknown);
}
