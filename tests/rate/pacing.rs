//! Clients that follow the `RateLimit` field.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use http::{Request, Response};
use mainstay::quota::{QuotaConfig, QuotaLayer};
use mainstay::rate::{Rate, RateConfig};
use test_support::{MS, SECOND, few_of};
use tokio::time::{Instant, sleep, timeout};
use tower::{Layer as _, ServiceExt as _};

use crate::http::server;

/// Limits, and the time in which 200 units of the tightest one refill.
fn cases() -> [(RateConfig, Duration); 8] {
    let both = [Rate::per_second(10), Rate::per_hour(1_000)];
    [
        (Rate::per_hour(1_000).into(), 720 * SECOND),
        (Rate::per_minute(60).burst(5).into(), 200 * SECOND),
        (Rate::per_minute(6).burst(1).into(), 2_000 * SECOND),
        (Rate::per_second(20).into(), 10 * SECOND),
        (Rate::per_second(50).burst(10).into(), 4 * SECOND),
        (Rate::per_second(20).burst(1).into(), 10 * SECOND),
        (Rate::new(5, 250 * MS).into(), 10 * SECOND),
        (both.into(), 720 * SECOND),
    ]
}

/// Returns the pause that spreads `a` calls over `w` seconds, for the tightest limit.
fn pause<B>(response: &Response<B>) -> Duration {
    let limits = response.headers()["ratelimit"].to_str().unwrap().split(',');
    let pauses = limits.map(|limit| {
        let text = |name| limit.split(';').find_map(|part| part.strip_prefix(name));
        let number = |name| text(name).unwrap().parse::<u32>().unwrap();
        SECOND * number("w=") / number("a=").max(1)
    });
    pauses.max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn client_that_spreads_its_calls_gets_the_rate() {
    for (config, time) in cases() {
        let server = server(config.clone());
        let (began, mut passed) = (Instant::now(), 0);
        while began.elapsed() < time {
            let response = server.clone().oneshot(Request::new(())).await.unwrap();
            assert_eq!(response.status(), 200, "{config:?}");
            passed += 1;
            sleep(pause(&response)).await;
        }
        assert!((185..=200).contains(&passed), "{passed} for {config:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn policy_has_the_rate_also_with_a_small_burst() {
    let server = server(Rate::per_second(100).burst(10));
    let response = server.oneshot(Request::new(())).await.unwrap();
    let fields = response.headers();
    assert_eq!(fields["ratelimit-policy"], r#""100 per 1s";q=100;w=1"#);
    assert_eq!(
        fields["ratelimit"],
        r#""100 per 1s";a=100;w=1;mainstay-now=9"#
    );
}

#[tokio::test(start_paused = true)]
async fn quota_follows_the_fields() {
    for (config, time) in few_of(cases()) {
        let counts = Arc::new([AtomicU32::new(0), AtomicU32::new(0)]);
        let (server, counted) = (server(config.clone()), Arc::clone(&counts));
        let network = tower::service_fn(move |request| {
            let (server, counts) = (server.clone(), Arc::clone(&counted));
            async move {
                let response = server.oneshot(request).await?;
                counts[usize::from(response.status() == 429)].fetch_add(1, Ordering::Relaxed);
                sleep(10 * MS).await;
                Ok::<_, tower::BoxError>(response)
            }
        });
        let quota = QuotaLayer::http("api", QuotaConfig::default().max_wait(Duration::MAX));
        let client = quota.unwrap().layer(network);
        let window = async || {
            let callers =
                (0..4).map(
                    async |_| {
                        while client.clone().oneshot(Request::new(())).await.is_ok() {}
                    },
                );
            timeout(3 * time, join_all(callers)).await.unwrap_err();
            [0, 1].map(|at| counts[at].swap(0, Ordering::Relaxed))
        };
        // The first window has the burst, and the calls before the first response.
        let ([_, early], [passed, rejected]) = (window().await, window().await);
        let seen = format!("{passed} passed, {early} and {rejected} rejected, for {config:?}");
        assert!(passed >= 480 && early + rejected <= 6, "{seen}");
    }
}
