use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use mainstay::retry::Unlimited;
use mainstay::stack::Stack;
use mainstay::{Error, Executed, Kind, Rejection, StackError as _};
use reqwest_0_12::{Body, Client, multipart::Form};

use super::{ClientStack, SendWith as _};
use crate::short::serve_locally;

fn client() -> Client {
    Client::builder().no_proxy().build().unwrap()
}

fn stock() -> ClientStack {
    Stack::client("stock").build().unwrap().into()
}

#[tokio::test]
async fn after_a_503_only_a_safe_request_is_sent_again() {
    for (method, status, attempts) in [("GET", 200, 2), ("POST", 503, 1)] {
        let requests = Arc::new(AtomicU32::new(0));
        let seen = Arc::clone(&requests);
        let app =
            Router::new().fallback(async move |body: String| match seen.fetch_add(1, SeqCst) {
                0 => (StatusCode::SERVICE_UNAVAILABLE, body),
                _ => (StatusCode::OK, body),
            });
        let url = serve_locally(app).await;
        let request = client().request(method.parse().unwrap(), url).body("tea");
        let response = request.send_with(&stock()).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(response.text().await.unwrap(), "tea");
        assert_eq!(requests.load(SeqCst), attempts);
    }
}

#[tokio::test]
async fn service_that_is_down_opens_the_circuit() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("http://{}/", socket.local_addr().unwrap());
    let client = client();
    let stock = stock();
    for _ in 0..500 {
        let error = client.post(&url).send_with(&stock).await.unwrap_err();
        if error.rejection().map(Rejection::kind) == Some(Kind::CircuitOpen) {
            return;
        }
        crate::short::skip(crate::ms(100)).await;
    }
    panic!("the circuit is still closed");
}

#[tokio::test]
async fn retried_post_keeps_its_credentials_body_and_url() {
    let requests = Arc::new(AtomicU32::new(0));
    let app = Router::new().fallback(async move |headers: HeaderMap, body: String| match requests
        .fetch_add(1, SeqCst)
    {
        0 => Err(StatusCode::LOCKED),
        _ => Ok((headers, body)),
    });
    let url = serve_locally(app).await + "orders?page=2";
    let stack = Stack::client("stock")
        .trace()
        .retry_statuses([423])
        .retry_methods(["POST"])
        .map_retry(|layer| layer.budget(Unlimited))
        .without_body_timeout()
        .without_breaker();
    let stack = stack.build().unwrap().into();
    let request = client().post(url.replace("//", "//user:pass@")).body("tea");
    // The task shows that the future is `Send`.
    let call = tokio::spawn(async move { request.send_with(&stack).await });
    let response = call.await.unwrap().unwrap();
    assert_eq!(response.headers()["authorization"], "Basic dXNlcjpwYXNz");
    assert!(response.headers().contains_key("traceparent"));
    assert_eq!(response.url().as_str(), url);
    assert_eq!(response.text().await.unwrap(), "tea");
}

#[tokio::test(start_paused = true)]
async fn timeout_of_the_request_ends_each_attempt() {
    let url = serve_locally(Router::new().fallback(std::future::pending::<()>)).await;
    let began = tokio::time::Instant::now();
    let request = client().get(url).timeout(crate::ms(1000));
    let error = request.send_with(&stock()).await.unwrap_err();
    assert!(matches!(error, Error::Inner(error) if error.is_timeout()));
    assert_eq!(began.elapsed().as_secs(), 3);
}

#[tokio::test]
async fn streamed_body_is_an_error_and_is_not_sent() {
    let requests = Arc::new(AtomicU32::new(0));
    let seen = Arc::clone(&requests);
    let app = Router::new().fallback(async move || seen.fetch_add(1, SeqCst).to_string());
    let url = serve_locally(app).await;
    let multipart = client()
        .post(&url)
        .multipart(Form::new().text("item", "tea"));
    let stream = client().post(&url).body(Body::wrap("tea".to_owned()));
    for request in [multipart, stream] {
        assert!(request.try_clone().is_none());
        let error = request.send_with(&stock()).await.unwrap_err();
        assert_eq!(error.rejection().unwrap().kind(), Kind::BodyFailed);
        assert_eq!(error.rejection().unwrap().executed(), Executed::No);
    }
    assert_eq!(requests.load(SeqCst), 0);

    let error = client()
        .get("no URL")
        .send_with(&stock())
        .await
        .unwrap_err();
    assert!(matches!(error, Error::Inner(error) if error.is_builder()));
}
