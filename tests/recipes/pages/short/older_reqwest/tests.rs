use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::{Router, http::StatusCode};
use mainstay::{Kind, Rejection, StackError as _};
use tower::ServiceExt as _;

use super::{Stock, protect};
use crate::short::serve_locally;

fn stock() -> Stock {
    protect(reqwest_0_12::Client::builder().no_proxy().build().unwrap()).unwrap()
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
        let request = http::Request::builder().method(method).uri(url);
        let request = request.body(b"tea".to_vec()).unwrap();
        let response = stock().oneshot(request).await.unwrap();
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
    let stock = stock();
    for _ in 0..500 {
        let request = http::Request::post(&url).body(Vec::new()).unwrap();
        let error = stock.clone().oneshot(request).await.unwrap_err();
        if error.rejection().map(Rejection::kind) == Some(Kind::CircuitOpen) {
            return;
        }
        crate::short::skip(crate::ms(100)).await;
    }
    panic!("the circuit is still closed");
}
