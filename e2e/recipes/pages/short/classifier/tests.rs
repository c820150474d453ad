use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::{Router, extract::Path, http::StatusCode, routing::any};
use mainstay::stack::SendWith as _;

use super::*;
use crate::short::serve_locally;

/// Returns the attempts of a call, which must be equal for `send_with` and the middleware.
async fn attempts(stack: ClientStack, method: &str, status: u16, code: &str) -> u32 {
    let attempts = Arc::new(AtomicU32::new(0));
    let seen = Arc::clone(&attempts);
    let respond = async move |Path(code): Path<String>| {
        seen.fetch_add(1, SeqCst);
        (StatusCode::from_u16(status).unwrap(), [("x-error", code)])
    };
    let url = serve_locally(Router::new().route("/{code}", any(respond))).await + code;
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.request(method.parse().unwrap(), &url);
    assert_eq!(request.send_with(&stack).await.unwrap().status(), status);
    let direct = attempts.swap(0, SeqCst);

    let client = reqwest_middleware::ClientBuilder::new(client)
        .with(stack)
        .build();
    client
        .request(method.parse().unwrap(), &url)
        .send()
        .await
        .unwrap();
    assert_eq!(attempts.load(SeqCst), direct);
    direct
}

#[tokio::test]
async fn header_decides_before_the_status() {
    assert_eq!(attempts(stack().unwrap(), "GET", 400, "locked").await, 3);
    assert_eq!(attempts(stack().unwrap(), "GET", 400, "other").await, 1);
    assert_eq!(attempts(stack().unwrap(), "GET", 423, "other").await, 3);
    assert_eq!(attempts(stack().unwrap(), "GET", 500, "no-credit").await, 1);
    assert_eq!(attempts(stack().unwrap(), "GET", 500, "other").await, 3);
}

#[tokio::test]
async fn post_is_retried_only_if_its_method_is_listed() {
    assert_eq!(attempts(stack().unwrap(), "POST", 400, "locked").await, 1);
    let listed = Stack::client("billing")
        .classify(ByErrorCode)
        .retry_methods(["POST"])
        .without_breaker();
    let listed = listed.build().unwrap().into();
    assert_eq!(attempts(listed, "POST", 400, "locked").await, 3);
}
