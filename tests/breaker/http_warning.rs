//! A layer from `new` ignores the statuses of HTTP, so it logs a warning, once in a process.

use mainstay::retry::RetryLayer;
use test_support::{Events, passes_in_own_process};
use tower::service_fn;
use tracing::Level;

use super::*;

async fn assert_warns_once<Res>(name: &str, result: fn() -> Result<Res, BoxError>) {
    if passes_in_own_process(&format!("http_warning::{name}")) {
        return;
    }
    let events = Events::capture();
    let breaker = BreakerLayer::new("stock", BreakerConfig::default()).unwrap();
    let layers = (RetryLayer::new("stock", 1).unwrap(), breaker);
    let service = layers.layer(service_fn(move |()| std::future::ready(result())));
    for _ in 0..5 {
        drop(service.clone().oneshot(()).await);
    }
    let mut warnings = events.lines();
    warnings.retain(|line| line.level == Level::WARN);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    for word in ["`::http`", "`::grpc`", "as a success"] {
        assert!(warnings[0].fields.contains(word), "{warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn response_of_http_is_noticed() {
    let respond = || Ok(http::Response::new(()));
    assert_warns_once("response_of_http_is_noticed", respond).await;
}

#[tokio::test(start_paused = true)]
async fn response_of_reqwest_is_noticed() {
    let respond = || Ok(reqwest::Response::from(http::Response::new("")));
    assert_warns_once("response_of_reqwest_is_noticed", respond).await;
}

#[tokio::test(start_paused = true)]
async fn client_that_only_fails_is_noticed() {
    let fail = || Err::<http::Response<()>, _>("timed out".into());
    assert_warns_once("client_that_only_fails_is_noticed", fail).await;
}
