//! Stacks from the builder behave as the documented ones that are written by hand.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use mainstay::breaker::BreakerConfig;
use mainstay::rate::{Rate, RateLayer};
use mainstay::retry::{Jitter, RetryConfig};
use mainstay::stack::{Registry, Stack};
use mainstay::{Attempt, Kind, Rejection, StackError};
use serde_json::json;
use tower::{BoxError, ServiceExt};

const SECOND: Duration = Duration::from_secs(1);

fn get() -> Request<String> {
    Request::new(String::new())
}

#[tokio::test(start_paused = true)]
async fn default_client_retries_a_timeout() -> Result<(), BoxError> {
    let retry = RetryConfig::default().jitter(Jitter::None);
    let stack = Stack::client("payments").retry(retry).timeout(SECOND);
    let transport = tower::service_fn(async |_: Request<String>| {
        if Attempt::current().is_some_and(|attempt| attempt.number() == 1) {
            std::future::pending::<()>().await;
        }
        Ok::<_, Infallible>(Response::new(String::new()))
    });
    let client = stack.build()?.service(transport);
    let start = tokio::time::Instant::now();
    let response = client.oneshot(get()).await?;
    assert_eq!(response.status(), StatusCode::OK);
    assert!(start.elapsed() > SECOND);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn deadline_ends_the_whole_call() -> Result<(), BoxError> {
    let stack = Stack::client("payments")
        .deadline(3 * SECOND)
        .timeout(2 * SECOND);
    let hangs = tower::service_fn(|_: Request<String>| {
        std::future::pending::<Result<Response<String>, Infallible>>()
    });
    let client = stack.build()?.boxed(hangs);
    let start = tokio::time::Instant::now();
    let error = client.oneshot(get()).await.unwrap_err();
    assert_eq!(
        error.rejection().map(Rejection::kind),
        Some(Kind::DeadlineExceeded)
    );
    assert_eq!(start.elapsed(), 3 * SECOND);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn server_limits_the_rate_by_the_settings_of_its_stack() -> Result<(), BoxError> {
    let registry = Registry::new();
    let rate = RateLayer::http("orders", Rate::per_hour(1))?;
    let stack = Stack::server("orders").rate(rate).registry(&registry);
    let handler = tower::service_fn(async |_: Request<String>| {
        Ok::<_, Infallible>(Response::new(Full::<Bytes>::default()))
    });
    let server = stack.build()?.service(handler);
    let status = async || Ok::<_, BoxError>(server.clone().oneshot(get()).await?.status());
    assert_eq!(status().await?, StatusCode::OK);
    assert_eq!(status().await?, StatusCode::TOO_MANY_REQUESTS);
    let limits = json!({ "limits": [{ "count": 1, "period": "1s" }] });
    registry.apply(json!({ "orders": { "rate": limits } }))?;
    assert_eq!(status().await?, StatusCode::TOO_MANY_REQUESTS);
    tokio::time::advance(SECOND).await;
    assert_eq!(status().await?, StatusCode::OK);
    Ok(())
}

#[test]
fn invalid_setting_is_named_with_its_layer() {
    let zero = Stack::client("payments").timeout(Duration::ZERO).build();
    let error = zero.unwrap_err().to_string();
    assert_eq!(error, "timeout.limit is 0ns, but must be above zero");

    let late = Stack::client("payments").deadline(SECOND);
    let late = late.timeout(30 * SECOND).build();
    let error = late.unwrap_err().to_string();
    assert!(
        error.starts_with("timeout.limit is 30s, but must be at most `deadline.total`"),
        "{error}"
    );

    let lease = BreakerConfig::default().probe_lease(SECOND);
    let short = Stack::client("payments")
        .breaker(lease)
        .timeout(30 * SECOND)
        .build();
    let error = short.unwrap_err().to_string();
    assert!(error.contains("`breaker.probe_lease`"), "{error}");

    let missing = Stack::client("payments")
        .without_retry()
        .retry(RetryConfig::default())
        .build();
    assert!(missing.unwrap_err().to_string().contains("retry"));
}

#[tokio::test(start_paused = true)]
async fn layer_that_a_file_turns_off_needs_enabled_to_return() -> Result<(), BoxError> {
    let registry = Registry::new();
    let rate = RateLayer::http("orders", Rate::per_hour(5))?;
    let stack = Stack::server("orders").rate(rate).registry(&registry);
    let server = stack
        .build()?
        .service(tower::service_fn(async |_: Request<String>| {
            Ok::<_, Infallible>(Response::new(Full::<Bytes>::default()))
        }));
    let name = format!("off-{}.toml", std::process::id());
    let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&path, "[orders]\nrate = \"off\"\n")?;
    registry.load(&path)?;
    std::fs::remove_file(path)?;
    for (rate, second) in [
        (json!("1/h"), StatusCode::OK),
        (
            json!({ "limits": "1/h", "enabled": true }),
            StatusCode::TOO_MANY_REQUESTS,
        ),
    ] {
        registry.apply(json!({ "orders": { "rate": rate } }))?;
        server.clone().oneshot(get()).await?;
        assert_eq!(server.clone().oneshot(get()).await?.status(), second);
    }
    Ok(())
}
