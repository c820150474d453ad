//! The advice of `docs/clients.md` on an HTTP/1 upload whose peer does not read.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use mainstay::stack::Stack;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{pause, resume, timeout};
use tower::ServiceExt as _;

const MINUTE: Duration = Duration::from_secs(60);

/// The data of an upload. Its channel closes when it is freed.
struct Payload {
    bytes: Vec<u8>,
    _alive: oneshot::Receiver<()>,
}

impl AsRef<[u8]> for Payload {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Lets an upload time out. Returns the peer's open socket, and the channel of the payload.
async fn upload(user_timeout: Option<Duration>) -> (TcpStream, oneshot::Sender<()>) {
    let mut connector = HttpConnector::new();
    connector.set_tcp_user_timeout(user_timeout);
    // The payload must not fit into the socket's buffer.
    connector.set_send_buffer_size(Some(64 << 10));
    let transport = Client::builder(TokioExecutor::new()).build(connector);
    let client = Stack::client("files")
        .timeout(MINUTE)
        .build()
        .unwrap()
        .boxed(transport);

    let (sender, alive) = oneshot::channel();
    let payload = Payload {
        bytes: vec![0; 32 << 20],
        _alive: alive,
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = Request::post(format!("http://{}/", listener.local_addr().unwrap()));
    let request = request.body(Full::new(Bytes::from_owner(payload))).unwrap();
    let call = tokio::spawn(client.oneshot(request));
    let (peer, _) = listener.accept().await.unwrap();
    peer.peek(&mut [0]).await.unwrap();

    pause();
    assert!(call.await.unwrap().is_err());
    resume();
    (peer, sender)
}

// The kernel's timer needs real time.
#[tokio::test]
async fn timed_out_upload_is_freed_only_with_a_tcp_user_timeout() {
    let (_first_peer, kept) = upload(None).await;
    let (_second_peer, mut freed) = upload(Some(Duration::from_millis(200))).await;
    timeout(MINUTE, freed.closed()).await.unwrap();
    assert!(!kept.is_closed());
}
