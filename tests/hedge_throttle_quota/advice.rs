//! Retry, throttle and quota read the same advice from a response.

use mainstay::http::{ByStatus, QuotaFields};
use mainstay::quota::{QuotaReport, ReadQuota};
use mainstay::stack::Stack;
use mainstay::{Classify, Failure, Outcome, Pushback};
use test_support::{MS, SECOND};
use tower::{BoxError, ServiceExt};

use crate::{Peer, Request, get, response, timed};

fn outcome(status: u16, headers: &str) -> Outcome {
    let headers = format!("date: Tue, 14 Nov 2023 22:13:20 GMT\n{headers}");
    ByStatus.classify(Ok::<_, &BoxError>(&response(status, &headers)))
}

const RATE_LIMIT: Failure = Failure::overload().with_counted(false);

#[test]
fn retry_and_quota_agree_on_each_form_of_a_wait() {
    for (status, headers, millis) in [
        (429, "retry-after: 8", 8000),
        (403, "retry-after: 8", 8000),
        (429, "retry-after-ms: 250", 250),
        (403, "X-MS-Retry-After-Ms:  250.0 ", 250),
        (429, "retry-after: 1\nretry-after-ms: 250", 250),
        (429, "retry-after-ms: 250\nx-ms-retry-after-ms: 300", 300),
        (429, "retry-after: 1\nretry-after-ms: -1", 1000),
        (429, "retry-after: 1\nretry-after-ms: NaN", 1000),
        (429, "retry-after: 1\nretry-after-ms: 1e300", 1000),
        (429, "x-rate-limit-reset-tokens: 55", 55_000),
    ] {
        let failure = RATE_LIMIT.with_pushback(Pushback::After(millis * MS));
        assert_eq!(outcome(status, headers).failure(), Some(failure));
        let exceeded = QuotaReport::default().exceeded(millis * MS);
        assert_eq!(QuotaFields.read(&response(status, headers)), exceeded);
    }
}

#[test]
fn status_403_is_a_rate_limit_only_with_a_wait() {
    let limit = |left| format!("x-ratelimit-remaining: {left}\nx-ratelimit-reset: 1700000090");
    let failure = RATE_LIMIT.with_pushback(Pushback::After(90 * SECOND));
    assert_eq!(outcome(403, &limit(0)).failure(), Some(failure));
    assert_eq!(outcome(429, &limit(0)).failure(), Some(failure));
    for (status, headers) in [
        (403, ""),
        (403, "retry-after: soon"),
        (403, &limit(1)),
        (404, &limit(0)),
    ] {
        assert_eq!(outcome(status, headers), Outcome::Success, "{headers}");
    }
}

/// Returns the wait of a 429 whose limit has these fields.
fn wait(prefix: &str, [limit, remaining, reset]: [&str; 3]) -> Pushback {
    let fields = format!("{prefix}-limit: {limit}\n{prefix}-remaining: {remaining}");
    let failure = outcome(429, &format!("{fields}\n{prefix}-reset: {reset}")).failure();
    failure.unwrap().requested_pushback()
}

const AMBIGUOUS_PREFIXES: [&str; 2] = ["X-Rate-Limit", "RateLimit"];

#[test]
fn each_spelling_of_a_reset_gives_a_wait() {
    for prefix in ["X-RateLimit", "X-Rate-Limit", "RateLimit"] {
        for reset in ["7", "1700000007", "1700000007000"] {
            let expected = Pushback::After(7 * SECOND);
            assert_eq!(wait(prefix, ["60", "0", reset]), expected, "{prefix}");
            assert_eq!(wait(prefix, ["60", "1", reset]), Pushback::None);
        }
        for reset in ["0", "-1", "soon", "1e300", "1699999999"] {
            assert_eq!(wait(prefix, ["60", "0", reset]), Pushback::None, "{reset}");
        }
    }
}

#[test]
fn ambiguous_reset_gives_no_wait_that_ends_the_retries() {
    for prefix in AMBIGUOUS_PREFIXES {
        let longest = Pushback::After(20 * SECOND);
        assert_eq!(wait(prefix, ["800", "0", "20"]), longest);
        assert_eq!(wait(prefix, ["800", "0", "20.001"]), Pushback::None);
    }
    let certain = wait("x-ratelimit", ["800", "0", "21"]);
    assert_eq!(certain, Pushback::After(21 * SECOND));
}

#[test]
fn limit_of_zero_hides_only_an_ambiguous_reset() {
    for prefix in AMBIGUOUS_PREFIXES {
        assert_eq!(wait(prefix, ["0", "0", "7"]), Pushback::None);
    }
    let certain = wait("x-ratelimit", ["0", "0", "7"]);
    assert_eq!(certain, Pushback::After(7 * SECOND));
}

#[test]
fn ambiguous_reset_does_not_make_a_403_a_rate_limit() {
    for prefix in AMBIGUOUS_PREFIXES {
        let headers = format!("{prefix}-remaining: 0\n{prefix}-reset: 7");
        assert_eq!(outcome(403, &headers), Outcome::Success);
    }
}

#[test]
fn retry_after_takes_precedence_over_a_reset() {
    let headers = "retry-after: 2\nratelimit-remaining: 0\nratelimit-reset: 7";
    let failure = RATE_LIMIT.with_pushback(Pushback::After(2 * SECOND));
    assert_eq!(outcome(429, headers).failure(), Some(failure));
}

#[tokio::test(start_paused = true)]
async fn replayed_errors_are_neither_retried_nor_counted() {
    for (marker, is_replay) in [
        ("Idempotency-Replayed: true", true),
        ("Idempotent-Replayed: true", true),
        ("Idempotent-Replayed: false", false),
    ] {
        let peer = Peer::default();
        let stack = Stack::client("peer").without_body_timeout().own_error();
        let client = stack.build().unwrap().boxed(peer.service());
        for _ in 0..25 {
            peer.then(1, 502, marker);
        }
        for key in 0..25 {
            let payment = http::Request::post("/").header("idempotency-key", key);
            let _ = client.clone().oneshot(payment.body(()).unwrap()).await;
        }
        assert_eq!(peer.requests() == 25, is_replay, "{marker}");
        assert_eq!(get(&client).await.is_ok(), is_replay, "{marker}");
    }
}

#[tokio::test(start_paused = true)]
async fn retry_waits_for_the_milliseconds_of_any_failure() {
    for status in [403, 409, 429, 500, 503, 529] {
        let peer = Peer::default();
        peer.then(0, status, "x-ms-retry-after-ms: 8000");
        let stack = Stack::client("peer").without_body_timeout().own_error();
        let client = stack.build().unwrap().boxed(peer.service());
        let (last, millis) = timed(get(&client)).await;
        assert!(last == 200 && millis >= 8000, "{status}: {millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn should_retry_decides_but_retries_no_unsafe_request() {
    for name in ["x-should-retry", "Stripe-Should-Retry"] {
        for (method, status, value, requests) in [
            ("GET", 500, "false", 1),
            ("GET", 429, "False\nretry-after: 1", 1),
            ("GET", 409, "true", 2),
            ("GET", 400, "true", 2),
            ("GET", 200, "true", 1),
            ("GET", 500, "perhaps", 2),
            ("GET", 409, "perhaps", 1),
            ("GET", 500, "true\nx-should-retry: false", 1),
            ("POST", 500, "true", 1),
        ] {
            let peer = Peer::default();
            peer.then(0, status, &format!("{name}: {value}"));
            let stack = Stack::client("peer").without_body_timeout().own_error();
            let client = stack.build().unwrap().boxed(peer.service());
            let mut request = Request::default();
            *request.method_mut() = method.parse().unwrap();
            client.oneshot(request).await.unwrap();
            assert_eq!(peer.requests(), requests, "{method} {status} {value}");
        }
    }
}
