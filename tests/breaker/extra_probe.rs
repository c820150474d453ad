//! The extra probe: a call that the circuit admits although no probe is due.

use std::num::NonZeroU32;
use std::time::Duration;

use mainstay::breaker::{BreakerConfig, BreakerLayer, OnPushback, Rule, State};
use mainstay::stack::{FunctionStack, Stack};
use mainstay::test_util::Act;
use mainstay::{Failure, Outcome, Pushback, Ratio, StackError as _};
use test_support::SECOND;
use tokio::time::{Instant, sleep};
use tower::{BoxError, Layer as _, ServiceExt as _};

use crate::{Upstream, advance, begin, breaker, call, calls, rejected};

const OPEN: Duration = Duration::from_millis(250);

/// Sends 60 sweeps, a second apart, to a dead service that responds with this `pushback`. Returns
/// the number of calls that reach the service although they are not the first of their sweep.
async fn later_calls(config: BreakerConfig, pushback: Pushback) -> u32 {
    let classify = move |_: Result<&(), &BoxError>| {
        Outcome::Failure(Failure::transient().with_pushback(pushback))
    };
    let layer = BreakerLayer::new("upstream", config.min_calls(1)).unwrap();
    let service = layer.classify(classify).layer(Upstream);
    let mut count = 0;
    for _ in 0..60 {
        for position in 0..70 {
            let error = service.clone().oneshot(Act::fail()).await.unwrap_err();
            count += u32::from(position > 0 && error.rejection().is_none());
        }
        advance(SECOND).await;
    }
    count
}

#[tokio::test(start_paused = true)]
async fn circuit_closes_although_the_first_call_always_fails() {
    let (service, circuit) = breaker(BreakerConfig::default());
    calls(&service, 21, Act::fail()).await;
    let mut successes = Vec::new();
    for _ in 0..5 {
        advance(SECOND).await;
        calls(&service, 1, Act::fail()).await;
        successes.push(call(&service, Act::answer()).await.is_ok());
    }
    // The countdown of one rejection begins with the third page.
    assert_eq!(successes, [false, false, false, true, true]);
    assert_eq!(circuit.state(), State::Closed);
}

#[tokio::test(start_paused = true)]
async fn extra_probe_runs_beside_a_hung_probe_p1() {
    let (service, circuit) = breaker(BreakerConfig::default());
    calls(&service, 21, Act::fail()).await;
    advance(10 * OPEN).await;
    let _ordinary = begin(&service, Act::hang()).await;
    rejected(&service).await;
    let _extra = begin(&service, Act::hang()).await;
    assert_eq!(circuit.snapshot().probes_in_flight(), 2);
    rejected(&service).await;
}

#[tokio::test(start_paused = true)]
async fn stack_inside_itself_closes_its_circuit() {
    let db: FunctionStack = Stack::plain_client("db").retry(3).build().unwrap().into();
    let began = Instant::now();
    let query = || async {
        if began.elapsed() < 10 * SECOND {
            return Err(std::io::Error::other("down"));
        }
        Ok(())
    };
    while db.run(|| db.run(query)).await.is_err() {
        assert!(began.elapsed() < 60 * SECOND, "the circuit stays open");
        sleep(SECOND / 10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn extra_probes_are_ten_open_durations_apart_x1() {
    let later = later_calls(BreakerConfig::default(), Pushback::None).await;
    assert_eq!(later, 19, "every third sweep has one");
}

#[tokio::test(start_paused = true)]
async fn worker_waits_a_tenth_of_its_time_for_extra_probes() {
    let (service, _) = breaker(BreakerConfig::default());
    calls(&service, 21, Act::fail()).await;
    let began = Instant::now();
    for _ in 0..100 {
        advance(5 * SECOND).await;
        calls(&service, 1, Act::fail()).await;
        calls(&service, 40, Act::fail().after(5 * SECOND)).await;
    }
    let waited = began.elapsed().as_secs() - 500;
    assert!((40..=60).contains(&waited), "{waited} s");
}

#[tokio::test(start_paused = true)]
async fn requested_wait_is_never_cut_short_x2() {
    for wait in [OPEN / 2, OPEN, SECOND] {
        for (pushback, expected) in [
            (OnPushback::Extend, 0),
            (OnPushback::Trip, 0),
            (OnPushback::Ignore, 19),
        ] {
            let config = BreakerConfig::default().pushback(pushback);
            let later = later_calls(config, Pushback::After(wait)).await;
            assert_eq!(later, expected, "{pushback:?}, {wait:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn wait_of_the_slower_of_two_probes_applies_x2() {
    // An error requests no wait, and a response does.
    let classify = |result: Result<&(), &BoxError>| {
        let pushback = result.map_or(Pushback::None, |()| Pushback::After(SECOND));
        Outcome::Failure(Failure::transient().with_pushback(pushback))
    };
    let quick = Act::fail().after(OPEN / 10);
    let slow = Act::answer().after(OPEN / 2);
    for page in [[quick, quick, slow], [slow, quick, quick]] {
        let layer = BreakerLayer::new("upstream", BreakerConfig::default()).unwrap();
        let service = layer.classify(classify).layer(Upstream);
        let call = |act| service.clone().oneshot(act);
        for _ in 0..21 {
            call(Act::fail()).await.unwrap_err();
        }
        advance(10 * OPEN).await;
        futures::future::join_all(page.map(call)).await;
        let error = call(quick).await.unwrap_err();
        assert_eq!(error.rejection().unwrap().retry_after(), Some(SECOND));
    }
}

#[tokio::test(start_paused = true)]
async fn handle_stops_a_running_countdown_x2() {
    for wait in [Some(OPEN / 2), Some(60 * SECOND), None] {
        let (service, circuit) = breaker(BreakerConfig::default());
        calls(&service, 21, Act::fail()).await;
        advance(10 * OPEN).await;
        calls(&service, 1, Act::fail()).await;
        match wait {
            Some(wait) => circuit.open_for(wait),
            None => circuit.force_open(),
        }
        for _ in 0..70 {
            rejected(&service).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn own_settings_for_probes_allow_no_extra_probe_x3() {
    let default = BreakerConfig::default;
    for config in [
        default().rule(Rule::Textbook),
        default().open_base(OPEN / 2),
        default().open_max(OPEN),
        default().slow_ratio(Ratio::ONE),
        default().probes(2).probe_successes(2),
    ] {
        let later = later_calls(config.clone(), Pushback::None).await;
        assert_eq!(later, 0, "{config:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn early_extra_probe_does_not_delay_the_recovery_x4() {
    let (service, circuit) = breaker(BreakerConfig::default().jitter(Ratio::ZERO));
    calls(&service, 21, Act::fail()).await;
    // The failures expire, but the schedule stays.
    advance(120 * SECOND).await;
    calls(&service, 21, Act::fail()).await;
    advance(OPEN / 2).await;
    calls(&service, 1, Act::fail()).await;
    assert_eq!(circuit.snapshot().failed_probations(), 1);
    assert_eq!(rejected(&service).await.retry_after(), Some(OPEN / 2));
}

#[tokio::test(start_paused = true)]
async fn own_threshold_keeps_the_extra_probe() {
    let config = BreakerConfig::default().consecutive_failures(NonZeroU32::new(1));
    assert_eq!(later_calls(config, Pushback::None).await, 19);
}
