//! Compares the recommended client with and without each of its optional layers.
//!
//! The tests with the most calls run only with `--ignored`.

use mainstay::Rng;
use mainstay::bulkhead::BulkheadConfig;
use mainstay::deadline::{DeadlineClientConfig, DeadlineClientLayer};
use mainstay::hedge::HedgeConfig;
use mainstay::quota::{QuotaConfig, QuotaLayer, Rate};
use mainstay::stack::{PartConfig, PerKeyLayer};
use mainstay::throttle::ThrottleConfig;
use test_support::short_or;
use tower::{Layer, ServiceExt};

use crate::lab::stacks::{RECOMMENDED, Stack};
use crate::lab::{self, ReceivedRequest, Remote, Reply, Report, Request, Scenario, ms};
use crate::{FEWER_SUCCESSES, LATER_RECOVERY, compare, one_in, table};

macro_rules! with {
    ($part:expr) => {
        Stack {
            client: |remote, rng| client(remote, rng, $part.into()),
            ..RECOMMENDED
        }
    };
}

const HEDGE: Stack = with!(HedgeConfig::default());
const THROTTLE: Stack = with!(ThrottleConfig::default());
const QUOTA: Stack = with!(QuotaConfig::default());
const ADAPTIVE: Stack = with!(BulkheadConfig::default().adaptive(true));

/// Builds the recommended client, and turns on one optional layer. A quota belongs to an account,
/// so with a quota each tenant has its own stack.
fn client(remote: Remote, rng: Rng, part: PartConfig) -> Remote {
    let is_per_tenant = matches!(part, PartConfig::Quota(_));
    let make = move |name| {
        let quota = QuotaLayer::http("peer", QuotaConfig::default().enabled(false))?;
        let stack = mainstay::stack::Stack::client(name)
            .timeout(ms(1000))
            .hedge(HedgeConfig::default().enabled(false))
            .throttle(ThrottleConfig::default().enabled(false))
            .quota(quota)
            .map_retry(|retry| retry.rng(rng.clone()))
            .map_breaker(|breaker| breaker.rng(rng.clone()))
            .without_body_timeout()
            .own_error()
            .build()?;
        stack.handle().reconfigure([part.clone()])?;
        Ok(stack)
    };
    let tenant = |request: &Request| format!("{:?}", request.headers()["x-tenant"]);
    let stacks = PerKeyLayer::new("peer", tenant, if is_per_tenant { 100 } else { 0 }, make);
    let deadline = DeadlineClientLayer::new("peer", DeadlineClientConfig::default());
    let transport = deadline.unwrap().layer(remote);
    stacks.unwrap().layer(transport).boxed_clone()
}

/// Prints and returns the reports of a scenario, without and with an optional layer.
fn without_and_with(scenario: Scenario, stack: Stack) -> [Report; 2] {
    let reports = [RECOMMENDED, stack].map(|stack| lab::run(&scenario, stack));
    println!("{}", table(&[scenario], &[reports.to_vec()]));
    reports
}

#[test]
fn optional_layers_are_never_worse_than_without_them() {
    compare(
        &[RECOMMENDED, HEDGE, THROTTLE, QUOTA, ADAPTIVE],
        one_in(1, 22, 51),
    );
}

#[test]
fn hedge_halves_p99_for_at_most_five_percent_more_load() {
    let tail = Scenario::new("5 % of requests are slow", 1, 200.0)
        .seconds(short_or(20, 60))
        .service(|request| Reply::ok().takes(ms(if request.sample < 0.05 { 200 } else { 10 })));
    let [without, with] = without_and_with(tail, HEDGE);
    assert!(2 * with.latency(99) <= without.latency(99));
    assert!(with.load() <= 1.05 * without.load());
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn hedge_and_quota_keep_p99_near_a_rate_limit() {
    let name = "rate limit of 100 a second, offered 90";
    let near = lab::all().into_iter().find(|each| each.name == name);
    for stack in [HEDGE, QUOTA] {
        let [without, with] = without_and_with(near.unwrap(), stack);
        assert!(10 * with.latency(99) <= 11 * without.latency(99));
    }
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn throttle_sends_twice_the_capacity_and_loses_no_successes() {
    let flood = Scenario::new("sheds what is above 40 a second, offered 200", 4, 200.0);
    let flood = flood.service(|request| match request.in_second {
        ..40 => Reply::ok(),
        _ => Reply::status(503).takes(ms(1)),
    });
    let [without, with] = without_and_with(flood, THROTTLE);
    assert!(with.answered() >= without.answered() - 1.0);
    assert!((0.35..0.45).contains(&with.load()));
}

#[test]
fn throttle_ends_soon_after_a_long_overload() {
    let long = Scenario::new("sheds 85 % for a minute", 4, 80.0).seconds(90);
    let long = long
        .outage_ends(60)
        .service(|request| match (request.at, request.sample) {
            (..60.0, ..0.85) => Reply::status(503),
            _ => Reply::ok(),
        });
    let [_, with] = without_and_with(long, THROTTLE);
    assert!(with.recovery() <= Some(LATER_RECOVERY));
}

#[test]
fn quota_uses_a_known_limit_without_excess_requests() {
    let limited = Scenario::new("known limit of 100 a second, offered 150", 1, 150.0);
    let limited = limited.seconds(short_or(10, 60));
    let limited = limited.service(|request| match request.in_second {
        ..100 => Reply::ok(),
        _ => Reply::status(429).retry_after(1).takes(ms(1)),
    });
    let quota = with!(QuotaConfig::from(Rate::per_second(98).burst(2)).max_wait(ms(1000)));
    let [without, with] = without_and_with(limited, quota);
    assert_eq!(with.requests, with.answered);
    assert!(with.answered() >= 0.95 * without.answered());
}

/// Responds as a token bucket that gets 100 tokens a second, and holds at most `burst`.
const fn bucket(request: &ReceivedRequest<'_>, burst: u32, takes: u64) -> Reply {
    if request.in_bucket < burst {
        Reply::ok().takes(ms(takes))
    } else {
        Reply::status(429).retry_after(1).takes(ms(1))
    }
}

/// Responds as a bucket of 10, and reports the tokens that remain.
const fn reported_bucket(request: &ReceivedRequest<'_>, takes: u64) -> Reply {
    bucket(request, 10, takes).remaining(9_u32.saturating_sub(request.in_bucket))
}

#[track_caller]
fn assert_keeps_success_rate(scenario: Scenario, stack: Stack) {
    let [without, with] = without_and_with(scenario, stack);
    assert!(with.answered() >= without.answered() - FEWER_SUCCESSES);
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn quota_leaves_calls_time_to_run_after_a_backlog() {
    let slow = Scenario::new("known limit, offered 150, calls of 200 ms", 1, 150.0);
    let slow = slow.service(|request| bucket(request, 100, 200));
    assert_keeps_success_rate(slow, with!(QuotaConfig::from(Rate::per_second(100))));
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn quota_keeps_the_success_rate_with_a_small_bucket() {
    for small in [
        Scenario::new("bucket of 10, offered 90", 1, 90.0),
        Scenario::new("bucket of 10, offered 90 by four clients", 4, 90.0),
        Scenario::new("bucket of 10, offered 150", 1, 150.0),
    ] {
        assert_keeps_success_rate(small.service(|request| bucket(request, 10, 20)), QUOTA);
        assert_keeps_success_rate(small.service(|request| reported_bucket(request, 20)), QUOTA);
    }
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn quota_soon_learns_that_waits_are_too_long() {
    for scenario in [
        Scenario::new("bucket of 10, always asks for 2 s", 1, 90.0)
            .service(|request| bucket(request, 10, 20).retry_after(2)),
        Scenario::new("reported bucket of 10, calls of 200 ms", 1, 90.0)
            .service(|request| reported_bucket(request, 200)),
    ] {
        let [_, with] = without_and_with(scenario.outage_ends(0), QUOTA);
        assert!(with.recovery() <= Some(15));
    }
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn quota_rarely_tests_a_fixed_window_of_one_second() {
    let fixed = Scenario::new("reported window of 10 a second, offered 15", 1, 15.0);
    let fixed = fixed
        .seconds(1200)
        .service(|request| match request.in_second {
            used @ ..10 => Reply::ok().remaining(9 - used),
            _ => Reply::status(429).retry_after(1).remaining(0),
        });
    let [without, with] = without_and_with(fixed, QUOTA);
    assert!(with.answered() >= 0.9 * without.answered());
    // The difference also includes the calls that ran past their deadline.
    assert!(200 * (with.requests - with.answered) <= with.requests);
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn adaptive_limits_of_four_clients_keep_p99_low() {
    let server = |name, rate| {
        Scenario::new(name, 4, rate)
            .seconds(180)
            .workers(10)
            .service(|_| Reply::ok().takes(ms(50)))
    };
    let healthy = lab::run(&server("half of the capacity", 100.0), ADAPTIVE);
    let overload = || server("four clients, twice the capacity", 400.0);
    let [without, _] = without_and_with(overload(), ADAPTIVE);
    // The result depends much on the seed, so one run would pass or fail by chance.
    let mut p99s = Vec::new();
    for seed in 0..12 {
        let with = lab::run(&Scenario { seed, ..overload() }, ADAPTIVE);
        assert!(with.answered() >= 0.9 * 50.0, "seed {seed}");
        p99s.push(with.latency(99));
    }
    p99s.sort();
    println!(
        "healthy p99 {:?}; with 12 seeds: {p99s:?}",
        healthy.latency(99)
    );
    let worst = p99s[11];
    assert!(worst <= 4 * healthy.latency(99));
    assert!(worst <= without.latency(99) / 2);
}

#[test]
#[ignore = "slow: `.ci/run simulations` runs it"]
fn adaptive_limit_keeps_p99_low_at_twice_the_capacity() {
    let server = |name, rate| {
        Scenario::new(name, 1, rate)
            .workers(10)
            .service(|_| Reply::ok().takes(ms(50)))
    };
    let [healthy, _] = without_and_with(server("half of the capacity", 100.0), ADAPTIVE);
    let [_, with] = without_and_with(server("twice the capacity", 400.0), ADAPTIVE);
    assert!(with.latency(99) <= 3 * healthy.latency(99));
    assert!(with.answered() >= 0.9 * 50.0);
}
