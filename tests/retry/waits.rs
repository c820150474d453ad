//! When attempts are sent.

use mainstay::retry::{Jitter, RetryConfig};
use mainstay::{Deadline, Failure, Outcome, Pushback, Rng};
use std::time::Duration;
use test_support::{MS, SECOND};
use tokio::time::{Instant, timeout};
use tower::{Layer, Service, ServiceExt};

use crate::fixtures::*;

async fn times(config: RetryConfig, server: Server) -> Vec<Duration> {
    let service = layer(config).layer(server.handle());
    drop(service.oneshot(Request::default()).await);
    server.call_times()
}

#[tokio::test(start_paused = true)]
async fn waits_double_from_base_up_to_max_delay() {
    let config = exact().attempts(6).max_delay(300 * MS);
    let expected = [0, 50, 150, 350, 650, 950].map(Duration::from_millis);
    assert_eq!(times(config, Server::failing()).await, expected);
}

#[tokio::test(start_paused = true)]
async fn overload_uses_a_longer_wait() {
    let steps = [fail(), respond(Failure::overload()), fail()];
    let expected = [0, 50, 2050].map(Duration::from_millis);
    assert_eq!(times(exact(), Server::new(steps)).await, expected);
}

#[tokio::test(start_paused = true)]
async fn long_base_holds_unless_shorter_waits_are_set() {
    let long = exact().base_delay(60 * SECOND);
    let cut = long.clone().base_overload(SECOND).max_delay(20 * SECOND);
    for (config, expected) in [(long, [0, 60, 120]), (cut, [0, 1, 21])] {
        let server = Server::new([respond(Failure::overload()), fail()]);
        let expected = expected.map(Duration::from_secs);
        assert_eq!(times(config, server).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn same_seed_gives_same_waits_below_max_delay() {
    for jitter in [Jitter::Full, Jitter::Equal, Jitter::Decorrelated] {
        let config = RetryConfig::default().attempts(9).jitter(jitter);
        let mut runs = Vec::new();
        for _ in 0..2 {
            let server = Server::failing();
            let layer = layer(config.clone()).rng(Rng::seeded(42));
            let service = layer.layer(server.handle());
            drop(service.oneshot(Request::default()).await);
            runs.push(server.call_times());
        }
        assert_eq!(runs[0], runs[1]);
        assert_eq!(runs[0].len(), 9);
        assert!(
            runs[0]
                .windows(2)
                .all(|pair| pair[1] <= pair[0] + 20 * SECOND)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn callers_are_spread_out_after_the_pushback_wait() {
    let asked = Failure::overload().with_pushback(Pushback::After(2 * SECOND));
    let exactly = times(exact(), Server::new([respond(asked), OK])).await;
    assert_eq!(exactly, [Duration::ZERO, 2 * SECOND]);

    let mut tenths = [0; 11];
    for _ in 0..100 {
        let server = Server::new([respond(asked), OK]);
        let late = times(RetryConfig::default(), server).await[1].saturating_sub(2 * SECOND);
        tenths[usize::try_from(late.as_millis() / 100).unwrap()] += 1;
    }
    assert!(tenths.iter().all(|callers| *callers < 30), "{tenths:?}");
}

#[tokio::test(start_paused = true)]
async fn waits_that_cannot_end_in_time_end_the_call_immediately() {
    let start = Instant::now();
    let long = Failure::overload().with_pushback(Pushback::After(20 * SECOND + MS));
    let forever = Failure::overload().with_pushback(Pushback::After(Duration::MAX));
    let soon = Failure::overload().with_pushback(Pushback::After(SECOND));
    let never = Failure::overload().with_pushback(Pushback::Never);
    let config = exact();
    for (failure, config) in [
        (long, config.clone()),
        (forever, config.clone()),
        (forever, config.clone().max_delay(Duration::MAX)),
        (never, config.clone()),
        (soon, config.clone().max_elapsed(SECOND)),
        (
            Failure::transient(),
            config.clone().max_elapsed(Duration::ZERO),
        ),
    ] {
        let server = Server::new([respond(failure)]);
        let service = layer(config).layer(server.handle());
        let reply = service.oneshot(Request::default()).await.unwrap();
        assert_eq!(reply.outcome, Outcome::Failure(failure));
        assert_eq!(server.calls(), 1);
    }
    assert_eq!(Instant::now(), start, "no time was spent");
}

#[tokio::test(start_paused = true)]
async fn wait_past_the_deadline_does_not_start() {
    let start = Instant::now();
    for (left, calls) in [(50 * MS, 1), (51 * MS, 2), (Duration::MAX, 3)] {
        let server = Server::failing();
        let service = layer(exact()).layer(server.handle());
        let call = service.oneshot(Request::default());
        assert!(Deadline::within(left).scope(call).await.is_err());
        assert_eq!(server.calls(), calls, "{left:?} left");
    }
    assert_eq!(Instant::now() - start, 50 * MS + 150 * MS);
}

/// Inner layers read the deadline from the context in which they are called. A retry is called by
/// the task that polls the call, which may be another task than the caller's.
#[tokio::test(start_paused = true)]
async fn retries_see_the_deadline_when_polled_outside_its_scope() {
    for deadline in [Some(Deadline::within(SECOND)), None] {
        let server = Server::failing();
        let mut service = layer(exact()).layer(server.handle());
        service.ready().await.unwrap();
        #[expect(clippy::async_yields_async, reason = "it is polled outside the scope")]
        let call = async { service.call(Request::default()) };
        let call = match deadline {
            Some(deadline) => deadline.scope(call).await,
            None => call.await,
        };
        drop(tokio::spawn(call).await);
        let seen = |seen: &Seen| seen.deadline;
        let seen: Vec<_> = server.state().seen.iter().map(seen).collect();
        assert_eq!(seen, [deadline; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn late_wakeup_sends_nothing_after_the_deadline() {
    let server = Server::failing();
    let service = layer(exact()).layer(server.handle());
    let call = Deadline::within(60 * MS).scope(service.oneshot(Request::default()));
    let call = tokio::spawn(call);
    tokio::task::yield_now().await;
    tokio::time::advance(70 * MS).await; // not polled at 50 ms
    assert!(call.await.unwrap().is_err());
    assert_eq!(server.calls(), 1);
}

#[tokio::test(start_paused = true)]
async fn max_elapsed_counts_from_call_and_ends_no_attempt() {
    let slow = Step::Slow(SECOND, Outcome::Failure(Failure::transient()));
    let config = exact().max_elapsed(SECOND + 51 * MS);
    assert_eq!(
        times(config, Server::new([slow])).await,
        [Duration::ZERO, SECOND + 50 * MS]
    );
}

#[tokio::test(start_paused = true)]
async fn largest_settings_wait_indefinitely_without_panic() {
    let config = RetryConfig::default()
        .attempts(u32::MAX)
        .base_delay(Duration::MAX)
        .base_overload(Duration::MAX)
        .factor(u32::MAX)
        .max_delay(Duration::MAX)
        .max_elapsed(Duration::MAX)
        .ready_max(Duration::MAX);
    for jitter in [
        Jitter::Full,
        Jitter::Equal,
        Jitter::Decorrelated,
        Jitter::None,
    ] {
        let server = Server::failing();
        let service = layer(config.clone().jitter(jitter)).layer(server.handle());
        let call = service.oneshot(Request::default());
        assert!(timeout(SECOND, call).await.is_err(), "{jitter:?}: waits");
        assert_eq!(server.calls(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn immediate_retries_yield_to_other_tasks() {
    let server = Server::failing();
    let config = exact().base_delay(Duration::ZERO).attempts(u32::MAX);
    let service = layer(config)
        .budget(mainstay::retry::Unlimited)
        .layer(server.handle());
    let call = tokio::spawn(service.oneshot(Request::default()));
    tokio::task::yield_now().await;
    let calls = server.calls();
    assert!(calls > 1 && calls < 1000, "{calls}");
    call.abort();
}

#[tokio::test(start_paused = true)]
async fn new_settings_apply_from_the_next_failure() {
    let server = Server::failing();
    let layer = layer(exact());
    let handle = layer.handle();
    let call = tokio::spawn(layer.layer(server.handle()).oneshot(Request::default()));
    tokio::time::sleep(10 * MS).await;
    assert!(handle.reconfigure(exact().attempts(0)).is_err());
    handle
        .reconfigure(exact().attempts(1).base_delay(SECOND))
        .unwrap();
    drop(call.await);
    let expected = [0, 50, 2050].map(Duration::from_millis);
    assert_eq!(server.call_times(), expected);
    drop(
        layer
            .layer(server.handle())
            .oneshot(Request::default())
            .await,
    );
    assert_eq!(server.calls(), 4);
    assert_eq!(handle.config(), exact().attempts(1).base_delay(SECOND));
}
