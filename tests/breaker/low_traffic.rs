//! Clients with few calls: old failures, bursts, and hangs.

use std::num::NonZeroU32;

use futures::future::join_all;
use mainstay::Deadline;
use mainstay::breaker::{Cancelled, Rule, State, Window};
use mainstay::timeout::TimeoutLayer;
use test_support::MS;
use tokio::time::{sleep, timeout};

use super::*;

fn consecutive(failures: u32) -> BreakerConfig {
    BreakerConfig::default().consecutive_failures(NonZeroU32::new(failures))
}

fn by_count() -> BreakerConfig {
    let half = Ratio::percent(50).unwrap();
    let config = BreakerConfig::default().failure_ratio(half);
    config.window(Window::Count { calls: 20 })
}

/// Makes 40 calls, 5 ms apart, of which the first fails. Returns the number of successes.
async fn burst_with_one_failure(service: &Guarded) -> usize {
    let one = async |nth: u32| {
        sleep(nth * 5 * MS).await;
        let act = match nth {
            0 => Act::fail(),
            _ => Act::answer().after(200 * MS),
        };
        call(service, act).await
    };
    join_all((0..40).map(one)).await.iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn only_the_default_rule_forgets_unless_it_is_set() {
    let default = BreakerConfig::default;
    let half = Ratio::percent(50).unwrap();
    let spelled_out = serde_json::from_value(serde_json::to_value(default()).unwrap()).unwrap();
    let forget = [
        default(),
        spelled_out,
        default().rule(Rule::Outage),
        default().jitter(half).probe_lease(600 * SECOND),
        default().cancelled(Cancelled::Failure).overdue_factor(0),
        default().slow_duration(SECOND).ramp_floor(half),
        BreakerConfig::textbook(SECOND).forget_failures(true),
    ];
    let remember = [
        default().forget_failures(false),
        default().window(Window::Count { calls: 20 }),
        default().min_calls(10),
        default().failure_ratio(Ratio::ONE),
        default().rule(Rule::Ratio),
        default().slow_ratio(half),
        consecutive(5),
        default().open_base(SECOND),
        default().open_max(SECOND),
        default().pushback(OnPushback::Trip),
        default().probes(2),
        default().ramp(SECOND),
        BreakerConfig::textbook(SECOND),
    ];
    for (configs, state) in [(&forget[..], State::Closed), (&remember, State::HalfOpen)] {
        for config in configs {
            let (service, handle) = breaker(config.clone());
            calls(&service, 20, Act::fail()).await;
            sleep(3600 * SECOND).await;
            begin(&service, Act::hang()).await;
            assert_eq!(handle.state(), state, "{config:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn chosen_rule_adds_up_failures_that_are_hours_apart() {
    // The window keeps its successes too, so the tenth failure opens it.
    for (config, failures) in [(consecutive(3), 3), (by_count(), 10)] {
        let (service, handle) = breaker(config);
        calls(&service, 20, Act::answer()).await;
        for _ in 0..failures {
            assert_eq!(handle.state(), State::Closed);
            sleep(7200 * SECOND).await;
            calls(&service, 1, Act::fail()).await;
        }
        assert_eq!(handle.state(), State::Open);
    }
}

#[tokio::test(start_paused = true)]
async fn one_failure_a_minute_after_others_costs_no_other_call() {
    let default = BreakerConfig::default;
    let several_probes = default().probes(5).probe_successes(5);
    let ramp = default().ramp(5 * SECOND);
    let chosen = [consecutive(5), by_count(), several_probes, ramp];
    let chosen = chosen.map(|config| config.forget_failures(true));
    for config in chosen.into_iter().chain([default()]) {
        for failures in [4, 19, 100] {
            let (service, _) = breaker(config.clone());
            calls(&service, failures, Act::fail()).await;
            sleep(60 * SECOND).await;
            let successes = burst_with_one_failure(&service).await;
            assert_eq!(successes, 39, "after {failures} failures with {config:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn too_few_successful_probes_do_not_keep_circuit_half_open() {
    let config = BreakerConfig::default().probes(5).probe_successes(5);
    let (service, _) = breaker(config.forget_failures(true));
    calls(&service, 20, Act::fail()).await;
    for _ in 0..3 {
        sleep(15 * SECOND).await;
        calls(&service, 1, Act::answer()).await;
    }
    sleep(15 * SECOND).await;
    assert_eq!(burst_with_one_failure(&service).await, 39);
}

#[tokio::test(start_paused = true)]
async fn opening_by_the_handle_expires_unless_it_has_no_end() {
    for (duration, successes) in [(600 * SECOND, 39), (Duration::MAX, 0)] {
        let (service, handle) = breaker(BreakerConfig::default());
        handle.open_for(duration);
        sleep(599 * SECOND).await;
        rejected(&service).await;
        sleep(26 * SECOND).await;
        assert_eq!(burst_with_one_failure(&service).await, successes);
    }
}

#[tokio::test(start_paused = true)]
async fn rare_failures_add_up_within_a_minute_or_open_base() {
    for (gap, takes, open_base, state) in [
        (54, 0, 1, State::Open),
        (55, 0, 1, State::Closed),
        (0, 300, 1, State::Open),
        (300, 0, 300, State::Open),
    ] {
        let config = consecutive(3).open_base(open_base * SECOND);
        let (service, handle) = breaker(config.forget_failures(true));
        for _ in 0..3 {
            sleep(gap * SECOND).await;
            calls(&service, 1, Act::fail().after(takes * SECOND)).await;
        }
        assert_eq!(handle.state(), state, "{gap} s apart, {takes} s long");
    }
}

#[tokio::test(start_paused = true)]
async fn probes_that_hang_keep_the_failures_from_expiring() {
    let config = consecutive(3).probe_lease(600 * SECOND);
    let (service, handle) = breaker(config.forget_failures(true));
    calls(&service, 3, Act::fail()).await;
    for _ in 0..300 {
        sleep(SECOND).await;
        begin(&service, Act::hang()).await;
    }
    assert_eq!(handle.state(), State::HalfOpen);
}

#[tokio::test(start_paused = true)]
async fn burst_that_its_caller_cancels_is_one_failure() {
    for has_deadline in [false, true] {
        let layer = BreakerLayer::new("upstream", consecutive(2)).unwrap();
        let limit = TimeoutLayer::new("upstream", 30 * SECOND).unwrap();
        let service = layer.layer(limit.layer(Upstream));
        let query = |_| service.clone().oneshot(Act::answer().after(900 * MS));
        let page = join_all((0..300).map(query));
        if has_deadline {
            Deadline::within(500 * MS).scope(page).await;
        } else {
            timeout(500 * MS, page).await.unwrap_err();
        }
        assert_eq!(layer.handle().snapshot().failures(), 1);
        assert_eq!(layer.handle().state(), State::Closed);
    }
}

#[tokio::test(start_paused = true)]
async fn third_burst_without_any_success_opens_the_circuit() {
    let (service, handle) = breaker(BreakerConfig::default());
    for state in [State::Closed, State::Closed, State::Open] {
        let page = join_all((0..30).map(|_| call(&service, Act::hang())));
        timeout(500 * MS, page).await.unwrap_err();
        assert_eq!(handle.state(), state);
        sleep(5 * SECOND).await;
    }
}

/// Calls a service that hangs for ten minutes. Returns the percentage of calls that fail at once.
async fn spared_in_a_hang(config: BreakerConfig, gap: Duration) -> usize {
    let layer = BreakerLayer::new("upstream", config).unwrap();
    let limit = TimeoutLayer::new("upstream", 30 * SECOND).unwrap();
    let service = layer.layer(limit.layer(Upstream));
    let starts = (0..).map(|nth| gap * nth);
    let one = async |start| {
        sleep(start).await;
        let error = service.clone().oneshot(Act::hang()).await.unwrap_err();
        error.rejection().unwrap().kind() == Kind::CircuitOpen
    };
    let spared = join_all(starts.take_while(|at| *at < 600 * SECOND).map(one)).await;
    100 * spared.iter().filter(|is_spared| **is_spared).count() / spared.len()
}

#[tokio::test(start_paused = true)]
async fn quiet_client_fails_fast_only_with_a_long_open_base() {
    let patient = || consecutive(5).open_base(30 * SECOND);
    for gap in [500 * MS, 3 * SECOND] {
        assert!(spared_in_a_hang(BreakerConfig::default(), gap).await < 5);
        assert!(spared_in_a_hang(patient(), gap).await > 80);
    }
}
