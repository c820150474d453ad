//! Complete downloads over connections that break during the body.
//!
//! The headers of such a response have status 200, so the failure is not visible yet.
//! `CollectBodyLayer` reads the body inside the attempt. An aborted body is then an error of the
//! attempt, and is retried. The server aborts every third response, and the client downloads 60
//! files.
//!
//! ```text
//! cargo run --example download
//! ```

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Empty;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::error;
use mainstay::http::{BodyTimeoutConfig, BodyTimeoutLayer, CollectBodyLayer};
use mainstay::retry::{RetryConfig, RetryLayer};
use mainstay::timeout::{TimeoutConfig, TimeoutLayer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

const FILE: &str = "all of the file, to its last byte";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let uri = format!("http://{}/file", listener.local_addr()?);
    tokio::spawn(serve(listener));

    // The addresses of a host share this time. Keep it below the limit of an attempt.
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(Duration::from_secs(3)));
    let limit = TimeoutConfig::default().limit(Duration::from_secs(5));
    let idle = BodyTimeoutConfig::default().idle(Duration::from_secs(5));
    let retry = RetryLayer::http("files", RetryConfig::default())?;
    let breaker = BreakerLayer::http("files", BreakerConfig::default())?;
    // A handle reads the stats of its layer after the layer has moved into the service.
    let retries = retry.handle();
    let circuit = breaker.handle();
    let transport = Client::builder(TokioExecutor::new()).build::<_, Empty<Bytes>>(connector);
    let client = ServiceBuilder::new()
        .layer(retry)
        .layer(breaker)
        // Inside the retry and the breaker, so that both see an aborted body. It holds the whole
        // body in memory: set the cap to the largest file that you expect.
        .layer(CollectBodyLayer::new("files").cap(1024 * 1024))
        .layer(BodyTimeoutLayer::new("files", idle)?) // makes a stalled body an error too
        .layer(TimeoutLayer::http("files", limit)?)
        .layer(error::layer())
        .service(transport);

    let start = Instant::now();
    for _ in 0..60 {
        let request = Request::get(&uri).body(Empty::new())?;
        let response = client.clone().oneshot(request).await?;
        assert_eq!(response.into_body().into_bytes(), FILE);
    }
    let broken = circuit.snapshot().failures();
    println!(
        "60 downloads read to the last byte in {:.1?}",
        start.elapsed()
    );
    println!("{broken} responses were aborted, and the breaker counted each as a failure");
    println!("{} retries", retries.snapshot().further_attempts());
    assert_eq!(broken, retries.snapshot().further_attempts());
    Ok(())
}

/// Sends the file, but only the beginning of it in every third response.
async fn serve(listener: TcpListener) -> Result<(), BoxError> {
    for response in 1_u32.. {
        let (mut peer, _) = listener.accept().await?;
        let mut request = [0; 1024];
        let _length = peer.read(&mut request).await?;
        let sent = if response % 3 == 0 { &FILE[..15] } else { FILE };
        let length = FILE.len();
        let head =
            format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
        peer.write_all(format!("{head}{sent}").as_bytes()).await?;
    }
    Ok(())
}
