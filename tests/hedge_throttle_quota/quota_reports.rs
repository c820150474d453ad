//! A quota follows the reports of the service.

use bytes::Bytes;
use futures::future::join_all;
use mainstay::http::{ByStatus, RateLimitFields, RespondLayer};
use mainstay::quota::{Dimension, QuotaConfig, QuotaHandle, QuotaLayer, Rate};
use mainstay::rate::RateLayer;
use mainstay::stack::Stack;
use mainstay::{Classify, Deadline, Failure, Outcome, Pushback};
use test_support::{MS, SECOND, few_of, rejection, seeds, short_or};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, ServiceExt};

use crate::{Client, Peer, Request, account, get, timed};

/// Returns a stack with retries, and with a quota that has no limits in its settings.
fn stack() -> (Peer, Client, QuotaHandle) {
    let quota = QuotaLayer::http("peer", QuotaConfig::default()).unwrap();
    let (peer, handle) = (Peer::default(), quota.handle());
    let stack = Stack::client("peer").quota(quota).without_body_timeout();
    let client = stack.own_error().build().unwrap().boxed(peer.service());
    (peer, client, handle)
}

/// Starts calls together, and returns the duration of each in milliseconds.
async fn together(client: &Client, calls: usize) -> Vec<u128> {
    join_all((0..calls).map(|_| async { timed(get(client)).await.1 })).await
}

#[tokio::test(start_paused = true)]
async fn quota_of_a_day_costs_one_request_for_each_report_age() {
    for headers in ["retry-after: 80000", "ratelimit: day;r=0;t=80000"] {
        let (peer, client, _) = stack();
        peer.then(0, 429, headers);
        drop(get(&client).await);
        for _ in 0..100 {
            let wait = rejection(get(&client).await).retry_after().unwrap();
            assert!((898..=900).contains(&wait.as_secs()), "{wait:?}");
        }
        assert_eq!(peer.requests(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn absurd_report_is_forgotten_after_its_maximum_age() {
    for headers in [
        "retry-after: 99999999999999999999",
        "ratelimit: a;r=0;t=999999999",
    ] {
        let (peer, client, _) = stack();
        peer.then(0, 429, headers);
        drop(get(&client).await);
        sleep(860 * SECOND).await;
        get(&client).await.unwrap_err();
        sleep(40 * SECOND).await;
        assert_eq!(timed(get(&client)).await, (200, 10));
    }
}

#[tokio::test(start_paused = true)]
async fn short_pushback_holds_all_callers() {
    let (peer, config) = (Peer::default(), QuotaConfig::default);
    let http = QuotaLayer::http("peer", config())
        .unwrap()
        .layer(peer.service());
    let grpc = QuotaLayer::grpc("peer", config())
        .unwrap()
        .layer(peer.service());
    for (client, status, headers) in [
        (Client::new(http), 429, "retry-after: 2"),
        (
            Client::new(grpc),
            200,
            "grpc-status: 8\ngrpc-retry-pushback-ms: 2000",
        ),
    ] {
        peer.then(0, status, headers);
        get(&client).await.unwrap();
        assert_eq!(together(&client, 3).await, [2010; 3]);
    }
}

/// Returns a quota without retries, after a 429 with these headers.
async fn paused(headers: &str) -> (Peer, Client) {
    let quota = QuotaLayer::http("peer", QuotaConfig::default()).unwrap();
    let peer = Peer::default();
    let client = Client::new(quota.layer(peer.then(0, 429, headers).service()));
    get(&client).await.unwrap();
    (peer, client)
}

#[tokio::test(start_paused = true)]
async fn true_pause_of_one_second_costs_two_probes() {
    let (peer, client) = paused("retry-after: 1").await;
    peer.then(0, 429, "retry-after: 1")
        .then(0, 429, "retry-after: 1");
    assert_eq!(together(&client, 4).await, [63, 250, 1010, 1010]);
}

#[tokio::test(start_paused = true)]
async fn second_half_of_a_pause_has_no_probe() {
    let (_, client) = paused("retry-after: 1").await;
    sleep(SECOND / 2).await;
    assert_eq!(together(&client, 1).await, [510]);
}

#[tokio::test(start_paused = true)]
async fn accepted_probe_ends_equal_pauses_for_a_time() {
    let (peer, client) = paused("retry-after: 16").await;
    let after_429 = async |headers| {
        peer.then(0, 429, headers);
        get(&client).await.unwrap();
        together(&client, 2).await
    };
    // The first pause has held the call that gets this 429.
    assert_eq!(after_429("retry-after: 16").await, [1010, 1020]);
    assert_eq!(after_429("retry-after: 16").await, [10; 2]);
    assert_eq!(after_429("retry-after: 17").await, [17_010; 2]);
    sleep(900 * SECOND).await;
    assert_eq!(after_429("retry-after: 16").await, [16_010; 2]);
}

#[tokio::test(start_paused = true)]
async fn longer_pause_does_not_inherit_probes() {
    let (peer, client) = paused("retry-after: 1").await;
    peer.then(0, 429, "retry-after: 16");
    assert_eq!(together(&client, 2).await, [63, 16_073]);
}

#[tokio::test(start_paused = true)]
async fn late_429_with_the_same_wait_keeps_the_probes() {
    let (peer, client) = paused("retry-after: 16").await;
    peer.then(100, 429, "retry-after: 16")
        .then(100, 429, "retry-after: 16");
    let not_held = async {
        sleep(16_050 * MS).await;
        together(&client, 1).await
    };
    tokio::join!(together(&client, 1), not_held);
    assert_eq!(together(&client, 1).await, [1010]);
}

#[tokio::test(start_paused = true)]
async fn late_probe_does_not_end_a_longer_pause() {
    let (peer, client) = paused("retry-after: 1").await;
    peer.then(500, 200, "").then(0, 429, "retry-after: 16");
    assert_eq!(together(&client, 3).await, [563, 250, 16_260]);
}

#[tokio::test(start_paused = true)]
async fn pause_ends_on_time_after_a_dropped_probe() {
    let (peer, client) = paused("retry-after: 1").await;
    peer.then(500, 200, "").then(0, 429, "retry-after: 1");
    timeout(100 * MS, get(&client)).await.unwrap_err();
    assert_eq!(together(&client, 2).await, [150, 910]);
}

#[tokio::test(start_paused = true)]
async fn rejection_before_a_probe_carries_the_whole_wait() {
    let (peer, client) = paused("retry-after: 2\nratelimit: a;r=0;t=2").await;
    peer.then(10, 429, "retry-after: 160");
    let (_, second) = tokio::join!(get(&client), get(&client));
    assert_eq!(rejection(second).retry_after(), Some(160 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn dropped_call_counts_twice_as_long_for_the_margin() {
    let (peer, client) = paused("").await;
    peer.then(9000, 200, "").then(0, 429, "retry-after: 8");
    timeout(SECOND, get(&client)).await.unwrap_err();
    get(&client).await.unwrap();
    let mut request = Request::default();
    request
        .extensions_mut()
        .insert(Deadline::within(10 * SECOND));
    assert_eq!(
        rejection(client.oneshot(request).await).retry_after(),
        Some(8 * SECOND)
    );
}

#[tokio::test(start_paused = true)]
async fn reset_is_learned_after_the_limit_becomes_smaller() {
    let (peer, client, _) = stack();
    for remaining in [99, 0, 4, 0] {
        peer.then(0, 200, &format!("ratelimit: a;r={remaining};t=1"));
        get(&client).await.unwrap();
    }
    assert_eq!(together(&client, 1).await, [510]);
}

#[tokio::test(start_paused = true)]
async fn call_waits_only_for_the_dimension_that_is_used_up() {
    let (peer, client, _) = stack();
    let headers = "x-ratelimit-remaining-requests: 5
        x-ratelimit-reset-requests: 6m0s
        x-ratelimit-limit-tokens: 600
        x-ratelimit-remaining-tokens: 0
        x-ratelimit-reset-tokens: 1m0s";
    peer.then(0, 200, headers);
    get(&client).await.unwrap();
    assert_eq!(together(&client, 1).await, [110]);
}

#[tokio::test(start_paused = true)]
async fn one_call_tests_the_limit_after_its_reset() {
    for (takes, headers, durations) in [
        (10, "ratelimit: a;r=9;t=5", [5010, 5020, 5020]),
        (10, "ratelimit: a;r=1;t=5", [5010, 5020, 10_020]),
        (10, "", [5010, 5020, 5020]),
        (9000, "", [14_000, 6010, 6020]),
    ] {
        let (peer, client, _) = stack();
        peer.then(0, 200, "ratelimit: a;r=0;t=5")
            .then(takes, 200, headers);
        get(&client).await.unwrap();
        assert_eq!(together(&client, 3).await, durations, "{headers}");
    }
}

#[tokio::test(start_paused = true)]
async fn responses_in_any_order_give_the_lowest_report() {
    let orders = [
        [1, 2, 3],
        [1, 3, 2],
        [2, 1, 3],
        [2, 3, 1],
        [3, 1, 2],
        [3, 2, 1],
    ];
    for arrivals in orders {
        for durations in orders {
            let (peer, client, quota) = stack();
            for (arrival, takes) in arrivals.into_iter().zip(durations) {
                peer.then(takes, 200, &format!("ratelimit: a;r={};t=60", 10 - arrival));
            }
            together(&client, 3).await;
            let remaining = quota.snapshot().remaining(Dimension::Requests);
            assert_eq!(remaining, Some(7), "{arrivals:?}, {durations:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn classifier_stops_retries_for_an_empty_account() {
    let by = |result: Result<&http::Response<&str>, &BoxError>| match result {
        Ok(response) if response.body().contains("insufficient_quota") => {
            Outcome::Failure(Failure::overload().with_pushback(Pushback::Never))
        }
        _ => ByStatus.classify(result),
    };
    let quota = QuotaLayer::http("peer", QuotaConfig::default()).unwrap();
    let stack = Stack::client("peer").quota(quota).classify(by);
    let stack = stack.without_body_timeout().own_error().build().unwrap();
    let peer = Peer::default();
    let empty = peer.then(0, 429, "").service();
    let client = stack.service(empty.map_response(|head| head.map(|()| "insufficient_quota")));
    client.oneshot(Request::default()).await.unwrap();
    assert_eq!(peer.requests(), 1);
}

/// Returns a quota in front of a rate limit of this crate, after its first report.
async fn client_of(rate: Rate) -> Client {
    let limit = RateLayer::http("api", rate).unwrap();
    let handler = Peer::default()
        .service()
        .map_response(|head| head.map(|()| Bytes::new()));
    let server = (RespondLayer::new(), limit.report(RateLimitFields)).layer(handler);
    let server = server.map_response(|response| response.map(drop));
    let quota = QuotaLayer::http("api", QuotaConfig::default()).unwrap();
    let client = quota.layer(server.map_err(BoxError::from));
    get(&client).await.unwrap();
    Client::new(client)
}

#[tokio::test(start_paused = true)]
async fn client_of_our_rate_limit_gets_no_429() {
    let client = client_of(Rate::per_second(10)).await;
    for (status, millis) in join_all((0..200).map(|_| timed(get(&client)))).await {
        assert!(
            status == 200 && millis < 22_000,
            "{status} after {millis} ms"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn client_uses_our_rate_limit_whatever_its_burst() {
    for (rate, burst) in few_of([
        (2, 2),
        (2, 60),
        (5, 5),
        (20, 5),
        (100, 10),
        (100, 50),
        (100, 100),
    ]) {
        let client = client_of(Rate::per_second(rate).burst(burst)).await;
        let worker = async || {
            for _ in 0..10 * rate {
                assert_eq!(get(&client).await?, 200, "{rate}, {burst}");
            }
            Ok::<_, BoxError>(())
        };
        for ((), millis) in join_all((0..6).map(|_| timed(worker()))).await {
            assert!(millis < 66_000, "{rate}, {burst}: {millis} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn clients_of_one_account_use_its_quota_without_a_429() {
    for seed in seeds(0..short_or(1, 3)) {
        for clients in few_of([4, 1, 2, 16]) {
            let config = QuotaConfig::default().clients(clients);
            let steady = account::run(clients, config, seed).await.unwrap();
            assert!(
                steady.rejected == 0 && steady.used > 0.95,
                "{clients}: {steady:?}"
            );
        }
    }
}
