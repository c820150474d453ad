use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use axum::routing::get;
use mainstay::shutdown::{Shutdown, ShutdownConfig, ShutdownError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::ms;
use crate::short::skip;

struct Server {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ShutdownError>>,
}

async fn start(app: Router, max_connections: u32) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel();
    let config = ShutdownConfig::default().notice(Duration::ZERO);
    let shutdown = Shutdown::on(async { drop(stopped.await) }, config)
        .unwrap()
        .server("http", |stop| serve(listener, app, max_connections, stop));
    Server {
        address,
        stop,
        task: tokio::spawn(shutdown.run()),
    }
}

async fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn status_line(stream: &mut TcpStream) -> String {
    let mut line = [0; 12];
    stream.read_exact(&mut line).await.unwrap();
    String::from_utf8(line.to_vec()).unwrap()
}

const REQUEST: &str = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";

#[tokio::test]
async fn stalled_clients_hold_their_places_until_the_timeout() {
    let server = start(Router::new().route("/", get(())), 3).await;
    let silent = send(server.address, "").await;
    let halfway = send(server.address, "GET / HTTP/1.1\r\nho").await;
    let mut idle = send(server.address, REQUEST).await;
    assert_eq!(status_line(&mut idle).await, "HTTP/1.1 200");

    let mut waiting = send(server.address, REQUEST).await;
    assert!(timeout(ms(200), status_line(&mut waiting)).await.is_err());

    skip(HEAD_TIMEOUT).await;
    assert_eq!(status_line(&mut waiting).await, "HTTP/1.1 200");
    for mut stream in [silent, halfway, idle] {
        let closed = timeout(HEAD_TIMEOUT / 2, stream.read_to_end(&mut Vec::new()))
            .await
            .is_ok();
        assert!(closed);
    }
}

#[tokio::test]
async fn handler_gets_the_address_of_the_client() {
    let handler = get(async |ConnectInfo(peer): ConnectInfo<SocketAddr>| peer.to_string());
    let server = start(Router::new().route("/", handler), 1).await;
    let request = "GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
    let mut client = send(server.address, request).await;
    let address = client.local_addr().unwrap().to_string();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with(&address), "{response}");
}

/// A layer such as tower's `ConcurrencyLimitLayer` has new permits each time it is built.
#[tokio::test]
async fn layers_are_not_built_again_for_each_request() {
    let builds = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&builds);
    let layer = tower::layer::layer_fn(move |route: axum::routing::Route| {
        counted.fetch_add(1, SeqCst);
        route
    });
    let server = start(Router::new().route("/", get(async || ())).layer(layer), 2).await;
    let builds_after_a_request = async || {
        let mut client = send(server.address, REQUEST).await;
        assert_eq!(status_line(&mut client).await, "HTTP/1.1 200");
        builds.load(SeqCst)
    };
    let first = builds_after_a_request().await;
    assert_eq!(builds_after_a_request().await, first);
}

#[tokio::test]
async fn shutdown_waits_for_a_request_in_flight() {
    let began = Arc::new(Notify::new());
    let may_end = Arc::new(Notify::new());
    let handler = {
        let began = Arc::clone(&began);
        let may_end = Arc::clone(&may_end);
        get(async move || {
            began.notify_one();
            may_end.notified().await;
        })
    };
    let mut server = start(Router::new().route("/", handler), 1).await;
    let mut client = send(server.address, REQUEST).await;
    began.notified().await;

    server.stop.send(()).unwrap();
    assert!(timeout(ms(200), &mut server.task).await.is_err());
    may_end.notify_one();
    assert_eq!(status_line(&mut client).await, "HTTP/1.1 200");
    server.task.await.unwrap().unwrap();
}
