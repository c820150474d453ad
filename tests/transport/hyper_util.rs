//! hyper-util's pooled client, over HTTP/1 and HTTP/2.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::{join_all, pending, ready};
use futures::poll;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::breaker::{BreakerConfig, BreakerLayer};
use mainstay::error;
use mainstay::retry::RetryLayer;
use tokio::net::TcpStream;
use tower::{Layer, Service, ServiceExt};

use crate::fixtures::{
    FAILED, IGNORED, NOT_SENT, NOT_SENT_UNCOUNTED, Seen, Upload, broken_post, call, get, post,
    recovered, retries,
};
use crate::server::{
    Action, ClosingServer, ENHANCE_YOUR_CALM, INTERNAL_ERROR, NO_ERROR, REFUSED_STREAM, ignore,
    read_head, refusing, serve, serve_http2,
};

fn builder(is_http2: bool) -> Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.http2_only(is_http2);
    builder
}

async fn send(is_http2: bool, request: http::Request<Upload>) -> Seen {
    let client = builder(is_http2).build_http();
    call(error::layer().layer(client), request).await
}

#[tokio::test]
async fn refused_connection_is_retried_and_counted() {
    for is_http2 in [false, true] {
        assert_eq!(send(is_http2, post(&refusing())).await, NOT_SENT);
    }
}

#[tokio::test]
async fn unknown_host_is_retried_and_counted() {
    let resolver = tower::service_fn(|_: Name| async {
        Err::<std::vec::IntoIter<SocketAddr>, _>(io::Error::other("no such name"))
    });
    let client = builder(false).build(HttpConnector::new_with_resolver(resolver));
    let seen = call(
        error::layer().layer(client),
        post("http://nowhere.invalid/"),
    )
    .await;
    assert_eq!(seen, NOT_SENT);
}

#[tokio::test]
async fn missing_route_is_retried_and_counted() {
    let connector = tower::service_fn(|_: Uri| {
        let unreachable = io::Error::from(io::ErrorKind::NetworkUnreachable);
        ready(Err::<TokioIo<TcpStream>, _>(unreachable))
    });
    let client = builder(false).build(connector);
    let seen = call(error::layer().layer(client), post("http://127.0.0.1/")).await;
    assert_eq!(seen, NOT_SENT);
}

#[tokio::test]
async fn invalid_url_is_ignored() {
    for url in ["/orders/7", "htp://127.0.0.1/orders/7"] {
        assert_eq!(send(false, post(url)).await, IGNORED, "{url}");
        assert_eq!(send(true, post(url)).await, IGNORED, "{url}");
    }
}

#[tokio::test]
async fn failed_request_body_is_ignored() {
    assert_eq!(send(false, broken_post(&serve(ignore))).await, IGNORED);
    let url = serve_http2([Action::Ignore]);
    assert_eq!(send(true, broken_post(&url)).await, IGNORED);
}

#[tokio::test]
async fn refused_stream_is_retried_and_counted() {
    let url = serve_http2([Action::Reset(REFUSED_STREAM)]);
    assert_eq!(send(true, post(&url)).await, recovered(1));
}

#[tokio::test]
async fn goaway_is_retried_and_counted_unless_graceful() {
    let url = serve_http2([Action::GoAway(NO_ERROR)]);
    assert_eq!(send(true, post(&url)).await, recovered(0));
    let url = serve_http2([Action::GoAway(NO_ERROR); 3]);
    assert_eq!(send(true, post(&url)).await, NOT_SENT_UNCOUNTED);
    let url = serve_http2([Action::GoAway(ENHANCE_YOUR_CALM)]);
    assert_eq!(send(true, post(&url)).await, recovered(1));
}

#[tokio::test]
async fn request_that_may_have_run_is_not_retried() {
    let url = serve_http2([Action::Reset(INTERNAL_ERROR)]);
    assert_eq!(send(true, post(&url)).await, FAILED);
    let url = serve(|mut stream| {
        read_head(&mut stream);
    });
    assert_eq!(send(false, post(&url)).await, FAILED);
}

#[tokio::test]
async fn closed_idle_connection_is_retried_and_not_counted() {
    for is_http2 in [false, true] {
        let server = ClosingServer::serve(is_http2);
        // By default, this client itself retries requests on closed connections.
        let client = builder(is_http2)
            .retry_canceled_requests(false)
            .build_http();
        client.request(get(&server.url)).await.unwrap();
        server.close_before_the_next_request().await;
        let seen = call(error::layer().layer(client), post(&server.url)).await;
        assert_eq!(seen, recovered(0), "HTTP/2: {is_http2}");
    }
}

/// With HTTP/2, all calls wait for a single connection, which the first call opens.
#[tokio::test]
async fn cancelled_connection_attempt_does_not_fail_other_calls() {
    let url = serve_http2([]);
    let connections = Arc::new(AtomicUsize::new(0));
    let connector = tower::service_fn(move |uri: Uri| {
        let number = connections.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            if number == 0 {
                pending::<()>().await;
            }
            HttpConnector::new().call(uri).await
        })
    });
    let retry = RetryLayer::http("api", retries()).unwrap();
    let breaker = BreakerLayer::http("api", BreakerConfig::default()).unwrap();
    let circuit = breaker.handle();
    let client = builder(true).build(connector);
    let service = retry.layer(breaker.layer(error::layer().layer(client)));

    let call = || Box::pin(service.clone().oneshot(post(&url)));
    let mut first = call();
    assert!(poll!(&mut first).is_pending());
    let mut others: Vec<_> = (0..20).map(|_| call()).collect();
    for other in &mut others {
        assert!(poll!(other).is_pending());
    }
    drop(first);
    for response in join_all(others).await {
        assert_eq!(response.unwrap().status(), 200);
    }
    let seen = circuit.snapshot();
    assert_eq!((seen.calls(), seen.failures()), (20, 0));
}
