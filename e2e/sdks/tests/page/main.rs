//! Runs each recipe of `docs/functions.md` beside the SDK's default settings.

mod clients;
mod load;
mod server;
mod without_retries;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mainstay::stack::Stack;
use mainstay_sdks as recipes;
use octocrab::service::middleware::retry::{NoOpRateLimitMetrics, RetryConfig};

use clients::Client;
use clients::Sdk::{Kube, Octocrab, OpenAi, Sqs};
use load::Load::{Batch, Burst, Steady};
use load::{PATIENCE, compare, run};
use server::Behaviour::{self, FirstFail, FirstHangs, Outage, RateLimit, SilentBody, Slow};

const ONE_504: Behaviour = FirstFail {
    requests: 1,
    status: 504,
};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn slow_call_within_the_timeout_runs_once() {
    for (sdk, seconds) in [(OpenAi, 590), (Octocrab, 29), (Kube, 110), (Sqs, 20)] {
        let (default, recipe) = compare(sdk, Slow(secs(seconds)), Burst(10));
        assert_eq!((default.failed, default.requests), (0, 10));
        assert_eq!((recipe.failed, recipe.requests), (0, 10));
    }
}

#[tokio::test(start_paused = true)]
async fn burst_above_the_default_bulkhead_is_not_rejected() {
    for stack in [recipes::openai::stack(), recipes::octocrab::stack()] {
        let stack = stack.unwrap();
        let call = || async {
            tokio::time::sleep(secs(1)).await;
            std::io::Result::Ok(())
        };
        let results = join_all((0..10_001).map(|_| stack.run(call))).await;
        assert_eq!(results.iter().flatten().count(), 10_001);
    }
}

#[test]
fn rate_limit_fails_no_more_calls_than_the_default() {
    for (sdk, failed) in [(OpenAi, 0), (Octocrab, 50), (Kube, 0)] {
        let (default, recipe) = compare(sdk, RateLimit(secs(60)), Burst(50));
        assert_eq!((default.failed, recipe.failed), (failed, failed));
        assert_eq!(recipe.requests, default.requests);
    }
}

#[test]
fn short_outage_fails_no_more_calls_than_the_default() {
    for sdk in [OpenAi, Octocrab, Kube] {
        let (default, recipe) = compare(sdk, Outage(secs(1)), Steady(100));
        assert_eq!(recipe.failed, default.failed);
    }
}

#[test]
fn open_circuit_rejects_calls_that_a_retry_would_save() {
    let (default, recipe) = compare(OpenAi, Outage(secs(5)), Steady(100));
    assert!(recipe.failed > default.failed);
}

#[test]
fn client_errors_leave_the_circuit_closed() {
    for sdk in [OpenAi, Octocrab] {
        for status in [404, 429] {
            let errors = FirstFail {
                requests: usize::MAX,
                status,
            };
            let (default, recipe) = compare(sdk, errors, Steady(300));
            assert_eq!(recipe.requests, default.requests);
        }
    }
}

#[test]
fn long_outage_gets_fewer_requests() {
    for sdk in [OpenAi, Octocrab] {
        let (default, recipe) = compare(sdk, Outage(secs(40)), Steady(500));
        assert!(recipe.requests < default.requests * 2 / 3);
        assert!(
            recipe.failed <= default.failed + 20,
            "calls fail 2 s after the recovery"
        );
    }
}

#[test]
fn open_circuit_fails_the_rest_of_a_batch() {
    for sdk in [OpenAi, Octocrab] {
        let (default, recipe) = compare(sdk, Outage(secs(15)), Batch(1000));
        assert!(recipe.failed > default.failed * 2);

        let without_breaker = |url: &str| {
            let builder = Stack::plain_client("batch").without_retry();
            let mut client = sdk.recipe(url);
            if let Client::OpenAi(_, stack) | Client::Octocrab(_, stack) = &mut client {
                *stack = Some(builder.without_breaker().build().unwrap().into());
            }
            client
        };
        let remedy = run(without_breaker, Outage(secs(15)), Batch(1000));
        assert_eq!(remedy.failed, default.failed);
    }
}

#[test]
fn timeout_ends_a_hang() {
    for (sdk, seconds) in [(OpenAi, 600), (Octocrab, 30), (Kube, 120)] {
        let (default, recipe) = compare(sdk, FirstHangs, Burst(1));
        assert_eq!(default.elapsed, PATIENCE);
        assert_eq!(recipe.elapsed.as_secs(), seconds);
        assert_eq!((recipe.failed, recipe.requests), (1, 1));
    }
}

#[test]
fn timeout_also_ends_the_waits_of_the_sdk() {
    for (sdk, behaviour) in [(OpenAi, RateLimit(secs(610))), (Kube, RateLimit(secs(130)))] {
        let (default, recipe) = compare(sdk, behaviour, Burst(1));
        assert_eq!((default.failed, recipe.failed), (0, 1));
    }
}

#[test]
fn each_sdk_repeats_a_write_after_a_504() {
    for sdk in [OpenAi, Octocrab, Kube, Sqs] {
        let (default, recipe) = compare(sdk, ONE_504, Burst(1));
        assert_eq!((default.failed, default.requests), (0, 2));
        assert_eq!((recipe.failed, recipe.requests), (0, 2));
    }
}

fn octocrab_with(url: &str, retry: RetryConfig) -> Client {
    let stack = recipes::octocrab::stack().unwrap();
    Client::Octocrab(clients::octocrab(url, Some(retry)), Some(stack))
}

#[test]
fn octocrab_can_wait_for_a_rate_limit() {
    let retry = RetryConfig::HandleRateLimits {
        metrics: Arc::new(NoOpRateLimitMetrics),
        max_retries: 3,
        min_wait_seconds: 60,
        retry_on_forbidden: false,
    };
    let counts = run(
        |url| octocrab_with(url, retry),
        RateLimit(secs(10)),
        Burst(50),
    );
    assert_eq!(counts.failed, 0);
}

#[test]
fn octocrab_without_retries_sends_a_write_once() {
    let counts = run(
        |url| octocrab_with(url, RetryConfig::None),
        ONE_504,
        Burst(1),
    );
    assert_eq!((counts.failed, counts.requests), (1, 1));
}

#[test]
fn kube_leaves_a_silent_watch_open() {
    let (default, recipe) = compare(Kube, SilentBody(secs(130)), Burst(1));
    assert_eq!((default.failed, recipe.failed), (0, 0));

    let with_read_timeout = |url: &str| {
        let mut config = clients::kube_config(url);
        config.read_timeout = Some(secs(120));
        Client::Kube(config.try_into().unwrap())
    };
    let counts = run(with_read_timeout, SilentBody(secs(130)), Burst(1));
    assert_eq!(counts.failed, 1);
}

#[test]
fn kube_fails_more_calls_in_a_long_outage() {
    let (default, recipe) = compare(Kube, Outage(secs(130)), Burst(10));
    assert_eq!((default.failed, recipe.failed), (0, 10));
}

#[test]
fn sqs_retries_a_hang_with_an_attempt_timeout() {
    let (default, recipe) = compare(Sqs, FirstHangs, Burst(1));
    assert_eq!(default.elapsed, PATIENCE);
    assert_eq!((recipe.failed, recipe.requests), (0, 2));
}

#[test]
fn sqs_limits_its_retries_in_an_outage() {
    let counts = run(|url| Sqs.default_client(url), Outage(secs(60)), Steady(400));
    assert_eq!(counts.failed, 400);
    assert!((401..=500).contains(&counts.requests), "{counts:?}");
}
