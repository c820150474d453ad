//! The headers in which services report their quotas.

use std::time::Duration;

use mainstay::http::QuotaFields;
use mainstay::quota::{Allowance, Dimension, QuotaReport, ReadQuota};
use test_support::{MS, SECOND};

use crate::response;

/// Reads a response of the Unix time 1,700,000,000.
fn read(status: u16, headers: &str) -> QuotaReport {
    let headers = format!("date: Tue, 14 Nov 2023 22:13:20 GMT\n{headers}");
    QuotaFields.read(&response(status, &headers))
}

fn requests(remaining: u32, reset: Duration) -> QuotaReport {
    QuotaReport::default().with(Dimension::Requests, Allowance::until(remaining, reset))
}

#[test]
fn each_form_of_a_reset_is_read_without_the_local_clock() {
    for reset in [
        "90",
        " 90.0 ",
        "1m30s",
        "90000ms",
        "1700000090",
        "1700000090000",
        "2023-11-14T22:14:50Z",
        "2023-11-14T22:14:50+00:00",
        "Tue, 14 Nov 2023 22:14:50 GMT",
    ] {
        for name in ["X-RateLimit", "x-rate-limit", "RateLimit"] {
            let headers = format!("{name}-remaining: 7\n{name}-reset: {reset}");
            assert_eq!(read(200, &headers), requests(7, 90 * SECOND), "{headers}");
        }
    }
}

#[test]
fn each_draft_is_read_and_the_tightest_limit_applies() {
    for headers in [
        r#"ratelimit: "day";r=7;t=90"#,
        r#"ratelimit: "hour"; a=900; w=4, "day";a=7;w=90;pk=:YQ==:, "second";a=7;w=1"#,
        r#"ratelimit: "a,\";r=0;t=1,";r=7;t=90"#,
        "ratelimit: a;r=8;t=900\nratelimit: b;r=7;t=90\nratelimit-policy: b;q=9;w=1",
        "ratelimit: limit=100, remaining=7, reset=90",
        "x-ratelimit-remaining: 7.0\nx-ratelimit-reset: 1\nx-ratelimit-reset-after: 90",
    ] {
        assert_eq!(read(200, headers), requests(7, 90 * SECOND), "{headers}");
    }
}

#[test]
fn headers_of_language_models_are_read_by_dimension() {
    let headers = "x-ratelimit-limit-requests: 1000
        x-ratelimit-remaining-requests: 999
        x-ratelimit-reset-requests: 1m26.4s
        x-ratelimit-limit-tokens: 8000
        x-ratelimit-remaining-tokens: 7927
        x-ratelimit-reset-tokens: 547ms
        anthropic-ratelimit-input-tokens-limit: 50
        anthropic-ratelimit-input-tokens-remaining: 40
        anthropic-ratelimit-input-tokens-reset: 2023-11-14T22:13:21Z
        anthropic-ratelimit-output-tokens-limit: 20
        anthropic-ratelimit-output-tokens-remaining: 0
        anthropic-ratelimit-output-tokens-reset: 2023-11-14T22:14:20Z";
    let fills = Allowance::refilling;
    let expected = QuotaReport::default()
        .with(Dimension::Requests, fills(999, 1000, 86_400 * MS))
        .with(Dimension::Tokens, fills(7927, 8000, 547 * MS))
        .with(Dimension::InputTokens, fills(40, 50, SECOND))
        .with(Dimension::OutputTokens, fills(0, 20, 60 * SECOND));
    assert_eq!(read(200, headers), expected);
}

#[test]
fn unreadable_limit_is_ignored() {
    let huge = "18446744073709551615s 1000ms";
    let wrong = ["", "-1", "NaN", "inf", "1e300", "soon", "é", huge];
    for value in wrong.into_iter().chain([&*"9".repeat(10_000)]) {
        for (remaining, reset) in [("0", value), (value, "9")] {
            let headers = format!("ratelimit-remaining: {remaining}\nratelimit-reset: {reset}");
            assert_eq!(read(200, &headers), QuotaReport::default(), "{headers}");
        }
    }
}

#[test]
fn retry_after_counts_only_with_429_and_wins_over_a_reset() {
    let none = QuotaReport::default;
    assert_eq!(read(503, "retry-after: 5"), none());
    assert_eq!(read(429, ""), none().exceeded(Duration::ZERO));
    let exact = "retry-after: 1\nretry-after-ms: 250";
    assert_eq!(read(429, exact), none().exceeded(250 * MS));
    let both = "retry-after: 1\nratelimit: a;r=0;t=90";
    assert_eq!(read(429, both), requests(0, SECOND).exceeded(SECOND));
}

#[test]
fn limit_without_a_reset_is_read() {
    let tokens = |allowance| QuotaReport::default().with(Dimension::Tokens, allowance);
    let half = |reset| tokens(Allowance::refilling(30, 60, reset));
    let sized = "x-ratelimit-limit-tokens: 60\nx-ratelimit-remaining-tokens: 30";
    assert_eq!(read(200, sized), half(30 * SECOND));
    let period = "x-ratelimit-renewalperiod-tokens: 10\nx-ratelimit-reset-tokens: 0";
    assert_eq!(read(200, &format!("{sized}\n{period}")), half(5 * SECOND));
    let alone = read(200, "x-ratelimit-remaining-tokens: 0");
    assert_eq!(alone, tokens(Allowance::until(0, SECOND)));
    assert_eq!(read(200, "ratelimit: a;r=0"), requests(0, SECOND));
}

#[test]
fn tighter_limit_of_account_and_project_applies() {
    for (account, project) in [(5, 9), (9, 5)] {
        let limit = |unit, left| {
            format!(
                "x-ratelimit-limit-{unit}: 10
                x-ratelimit-remaining-{unit}: {left}
                x-ratelimit-reset-{unit}: 3s\n"
            )
        };
        let headers = limit("tokens", account) + &limit("project-tokens", project);
        let tighter = Allowance::refilling(5, 10, 3 * SECOND);
        let expected = QuotaReport::default().with(Dimension::Tokens, tighter);
        assert_eq!(read(200, &headers), expected);
    }
}

#[test]
fn call_limit_of_a_shop_is_a_bucket() {
    let shop = |value| read(200, &format!("X-Shopify-Shop-Api-Call-Limit: {value}"));
    let bucket = |allowance| QuotaReport::default().with(Dimension::Requests, allowance);
    let fills = Allowance::refilling;
    assert_eq!(shop("32/40"), bucket(fills(8, 40, 16 * SECOND)));
    assert_eq!(shop("401 / 400"), bucket(fills(0, 400, 20 * SECOND)));
    for wrong in ["", "32", "/", "1/0", "-1/40", "1/2/3", "é/40"] {
        assert_eq!(shop(wrong), QuotaReport::default(), "{wrong}");
    }
}

#[test]
fn rules_of_the_draft_on_caches_units_and_waits_apply() {
    let limit = "ratelimit: \"up\";r=5;t=2";
    let with = |status, header| read(status, &format!("{limit}\n{header}"));
    assert_eq!(with(200, "age: 300"), QuotaReport::default());
    assert_eq!(with(200, "age: 0"), requests(5, 2 * SECOND));
    assert_eq!(with(503, "retry-after: 20"), requests(5, 20 * SECOND));
    let bytes = r#"ratelimit-policy: "a";q=9, "up";q=9;qu="content-bytes""#;
    assert_eq!(with(200, bytes), QuotaReport::default());
    let others = r#"ratelimit-policy: "a";qu="content-bytes", "up";qu="requests""#;
    assert_eq!(with(200, others), requests(5, 2 * SECOND));
}
