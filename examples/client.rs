//! A minimal client: reqwest with retries within a budget, a circuit breaker, and time limits for
//! each attempt and each response body. It calls its own test server, which fails two requests out
//! of three.
//!
//! ```text
//! cargo run --example client
//! ```

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use axum::{Router, http::StatusCode, routing::get};
use mainstay::Error;
use mainstay::stack::{CallError, SendWith, Stack};
use tower::BoxError;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = flaky_server().await?;
    let client = reqwest::Client::builder()
        .no_proxy()
        // The addresses of a host share this time. Keep it below the limit of an attempt.
        .connect_timeout(Duration::from_secs(3))
        .build()?;
    // Build one stack for each service, and keep it: it holds the retry budget and the circuit.
    let greeter = Stack::client("greeter")
        .timeout(Duration::from_secs(5)) // for each attempt
        .deadline(Duration::from_secs(15)) // for the whole call, including the body
        .build()?;

    for call in 1..=5 {
        // `send_with` takes the place of reqwest's `send`. A GET is retried after a 500.
        let result = client.get(&url).send_with(&greeter).await;
        match result.map_err(CallError::into_error) {
            Ok(response) => {
                let status = response.status();
                println!("call {call}: {status} {}", response.text().await?);
            }
            // The query of a URL can contain a secret.
            Err(Error::Inner(error)) => println!("call {call}: failed, {}", error.without_url()),
            Err(rejected) => println!("call {call}: failed, {rejected}"),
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
