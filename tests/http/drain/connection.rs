//! The layer on a connection of hyper, in virtual time.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::{Request, StatusCode};
use axum::{Router, body::Body, routing::post};
use http_body_util::BodyExt as _;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use mainstay::http::DrainBodyLayer;
use test_support::{MS, SECOND};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt as _;

const PART: [u8; 10_000] = [b'x'; 10_000];

fn rejecting() -> Router {
    Router::new().route("/", post(async || StatusCode::UNAUTHORIZED))
}

fn draining(app: Router) -> Router {
    app.layer(DrainBodyLayer::new())
}

/// Connects to `app`, and sends the head of a POST.
async fn start_post(app: Router, headers: &str) -> DuplexStream {
    let mut client = connect(&http1::Builder::new(), app);
    send_head(&mut client, headers).await;
    client
}

fn connect(builder: &http1::Builder, app: Router) -> DuplexStream {
    let (client, server) = tokio::io::duplex(1024);
    let service = hyper::service::service_fn(move |request: Request<_>| {
        let response = app.clone().oneshot(request.map(Body::new));
        async move { Ok::<_, Infallible>(response.await.unwrap()) }
    });
    tokio::spawn(builder.serve_connection(TokioIo::new(server), service));
    client
}

async fn send_head(client: &mut DuplexStream, headers: &str) {
    let head = format!("POST / HTTP/1.1\r\nhost: shop\r\n{headers}\r\n\r\n");
    client.write_all(head.as_bytes()).await.unwrap();
}

async fn read_head(client: &mut DuplexStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(client.read_u8().await.unwrap().into());
    }
    head
}

/// Sends `parts` of a body, 100 ms apart. Returns the time after which a write has failed, if any.
async fn send_slowly(client: &mut DuplexStream, parts: usize) -> Option<Duration> {
    let start = Instant::now();
    for _ in 0..parts {
        if client.write_all(&PART).await.is_err() {
            return Some(start.elapsed());
        }
        sleep(100 * MS).await;
    }
    None
}

#[tokio::test(start_paused = true)]
async fn client_can_finish_a_rejected_upload_only_with_the_layer() {
    let mut client = start_post(rejecting(), "content-length: 100000").await;
    assert_eq!(send_slowly(&mut client, 10).await, Some(Duration::ZERO));

    let mut client = start_post(draining(rejecting()), "content-length: 100000").await;
    assert_eq!(send_slowly(&mut client, 10).await, None);
    let head = read_head(&mut client).await;
    assert!(head.starts_with("HTTP/1.1 401"), "{head}");
    assert!(head.contains("connection: close"), "{head}");
}

#[tokio::test(start_paused = true)]
async fn client_that_sends_before_it_reads_waits_at_most_2_s() {
    let mut client = start_post(draining(rejecting()), "content-length: 900000").await;
    let failed_after = send_slowly(&mut client, 90).await.unwrap();
    assert!((2 * SECOND..=2100 * MS).contains(&failed_after));
    assert!(read_head(&mut client).await.starts_with("HTTP/1.1 401"));
}

#[tokio::test(start_paused = true)]
async fn connection_is_reused_after_a_short_body() {
    let mut client = start_post(draining(rejecting()), "content-length: 10000").await;
    for _ in 0..3 {
        assert!(read_head(&mut client).await.starts_with("HTTP/1.1 401"));
        assert_eq!(send_slowly(&mut client, 1).await, None);
        send_head(&mut client, "content-length: 10000").await;
    }
}

#[tokio::test(start_paused = true)]
async fn connection_is_reused_if_only_the_last_chunk_is_unread() {
    let reads_the_data = async |mut body: Body| {
        body.frame().await.unwrap().unwrap();
    };
    let app = draining(Router::new().route("/", post(reads_the_data)));
    let mut client = start_post(app, "transfer-encoding: chunked").await;
    for _ in 0..3 {
        client.write_all(b"3\r\ntea\r\n0\r\n\r\n").await.unwrap();
        let head = read_head(&mut client).await;
        assert!(!head.contains("connection: close"), "{head}");
        send_head(&mut client, "transfer-encoding: chunked").await;
    }
}

#[tokio::test(start_paused = true)]
async fn connection_is_reused_after_a_small_unread_chunked_body() {
    let mut client = start_post(draining(rejecting()), "transfer-encoding: chunked").await;
    let start = Instant::now();
    for _ in 0..100 {
        client.write_all(b"3\r\ntea\r\n0\r\n\r\n").await.unwrap();
        let head = read_head(&mut client).await;
        assert!(head.starts_with("HTTP/1.1 401"), "{head}");
        assert!(!head.contains("connection: close"), "{head}");
        send_head(&mut client, "transfer-encoding: chunked").await;
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn half_closing_client_needs_a_header_or_hypers_setting() {
    for (connection, allows_half_close, gets_response) in [
        ("close", false, true),
        ("keep-alive", true, true),
        ("keep-alive", false, false),
    ] {
        let mut builder = http1::Builder::new();
        let mut client = connect(builder.half_close(allows_half_close), draining(rejecting()));
        let headers = format!("transfer-encoding: chunked\r\nconnection: {connection}");
        send_head(&mut client, &headers).await;
        client.write_all(b"3\r\ntea\r\n0\r\n\r\n").await.unwrap();
        client.shutdown().await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(
            response.starts_with("HTTP/1.1 401"),
            gets_response,
            "{connection} {allows_half_close}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn rejection_does_not_ask_for_the_body() {
    let headers = "content-length: 900000\r\nexpect: 100-continue";
    let mut client = start_post(draining(rejecting()), headers).await;
    let start = Instant::now();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn handler_that_ignores_its_body_ends_when_the_client_leaves() {
    for (drains, finishes) in [(false, true), (true, false)] {
        let (finished, mut has_finished) = mpsc::channel(1);
        let handler = async move || {
            sleep(SECOND).await;
            finished.send(()).await.unwrap();
        };
        let app = Router::new().route("/", post(handler));
        let app = if drains { draining(app) } else { app };
        let mut client = start_post(app, "content-length: 50000").await;
        let is_sent = timeout(600 * MS, send_slowly(&mut client, 5)).await.is_ok();
        assert_eq!(is_sent, drains);
        drop(client);
        assert_eq!(has_finished.recv().await.is_some(), finishes, "{drains}");
    }
}
