//! A minimal client: a hyper client with retries within a budget, a circuit breaker, and time
//! limits for each attempt and each response body. It calls its own test server, which fails two
//! requests out of three.
//!
//! ```text
//! cargo run --example client
//! ```

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use axum::{Router, http::StatusCode, routing::get};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Empty};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use mainstay::{Error, error};
use tower::{BoxError, Service as _, ServiceBuilder, ServiceExt as _};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let uri = flaky_server().await?;

    // Below the limit of an attempt, so that there is time to try the next address of a name.
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(Duration::from_millis(300)));
    let transport = Client::builder(TokioExecutor::new())
        // Shorter than the server's idle timeout, so that no request uses a connection that is
        // being closed.
        .pool_idle_timeout(Duration::from_secs(30))
        .pool_timer(TokioTimer::new())
        .build::<_, Empty<Bytes>>(connector);
    let limit = TimeoutConfig::default().limit(Duration::from_millis(500));
    let idle = BodyTimeoutConfig::default().idle(Duration::from_secs(5));
    let mut client = ServiceBuilder::new()
        .layer(RetryLayer::http("greeter", RetryConfig::default())?)
        .layer(BreakerLayer::http("greeter", BreakerConfig::default())?)
        .layer(BodyTimeoutLayer::new("greeter", idle)?) // from the head to the last byte
        .layer(TimeoutLayer::http("greeter", limit)?) // until the head
        .layer(error::layer())
        .service(transport);

    for call in 1..=5 {
        let request = Request::get(&uri).body(Empty::new())?;
        match client.ready().await?.call(request).await {
            Ok(response) => {
                let status = response.status();
                let body = response.into_body().collect().await?.to_bytes();
                println!("call {call}: {status} {}", String::from_utf8_lossy(&body));
            }
            Err(Error::Rejected(rejection)) => println!("call {call}: rejected, {rejection}"),
            Err(failed) => println!("call {call}: failed, {failed}"),
        }
    }
    Ok(())
}

/// Responds to every third request, and fails the others with a 500.
async fn flaky_server() -> Result<String, BoxError> {
    static REQUESTS: AtomicU32 = AtomicU32::new(1);
    let respond = async || match REQUESTS.fetch_add(1, Relaxed) {
        request if request % 3 == 0 => Ok(format!("hello from request {request}")),
        _ => Err(StatusCode::INTERNAL_SERVER_ERROR),
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let uri = format!("http://{}/", listener.local_addr()?);
    let router = Router::new().route("/", get(respond));
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(uri)
}
