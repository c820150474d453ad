//! Scripted bodies, and a server that disconnects or stalls.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::breaker::{BreakerConfig, BreakerHandle};
use mainstay::{Ratio, Rejection, StackError};
use test_support::{Body, Item, data};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tower::{BoxError, Service};

/// Returns these frames and then hangs.
pub(crate) fn stalling<const N: usize>(items: [Item; N]) -> Body {
    StreamBody::new(stream::iter(items).chain(stream::pending())).boxed_unsync()
}

/// A body with one frame after each wait.
pub(crate) fn paced(pieces: u32, wait: Duration) -> Body {
    let pieces = stream::iter(0..pieces).then(move |_| async move {
        tokio::time::sleep(wait).await;
        data("piece")
    });
    StreamBody::new(pieces).boxed_unsync()
}

/// These circuits have seen no success, so by default every call that its deadline ends is overdue.
/// Without that rule, the tests see whether a result is classified as a failure.
pub(crate) fn breaker() -> BreakerConfig {
    let config = BreakerConfig::default().overdue_factor(0);
    config.min_calls(4).jitter(Ratio::ZERO)
}

/// Returns the calls and failures that the circuit has counted.
pub(crate) fn counts(circuit: &BreakerHandle) -> (u64, u64) {
    let snapshot = circuit.snapshot();
    (snapshot.calls(), snapshot.failures())
}

#[track_caller]
pub(crate) fn rejection<E: StackError + fmt::Debug>(error: &E) -> &Rejection {
    error
        .rejection()
        .unwrap_or_else(|| panic!("not a rejection: {error:?}"))
}

/// Returns the messages of an error and its sources.
pub(crate) fn chain(error: &dyn std::error::Error) -> Vec<String> {
    std::iter::successors(Some(error), |error| error.source())
        .map(ToString::to_string)
        .collect()
}

/// The server's action after it has sent its bytes.
#[derive(Clone, Copy)]
pub(crate) enum Then {
    Close,
    /// Sends the bytes only after the last chunk of the request.
    AfterUpload,
    /// Sends nothing more until the client disconnects.
    Stall,
}

/// An HTTP/1.1 server that sends the result of `respond` for each request. The first request is 1.
///
/// Its connections are in memory. A paused clock would advance while a socket has bytes in flight.
#[derive(Clone)]
pub(crate) struct Server {
    respond: fn(u32) -> (&'static str, Then),
    requests: Arc<AtomicU32>,
}

impl Server {
    pub(crate) const URI: &str = "http://files/";

    pub(crate) fn new(respond: fn(u32) -> (&'static str, Then)) -> Self {
        let requests = Arc::default();
        Self { respond, requests }
    }

    /// Returns hyper's pooled client, which connects to this server.
    pub(crate) fn client<B>(&self) -> Client<Self, B>
    where
        B: http_body::Body<Data: Send> + Send,
    {
        Client::builder(TokioExecutor::new()).build(self.clone())
    }

    pub(crate) fn requests(&self) -> u32 {
        self.requests.load(Ordering::Relaxed)
    }
}

pub(crate) fn get() -> Request<Full<Bytes>> {
    Request::get(Server::URI).body(Full::default()).unwrap()
}

impl Service<Uri> for Server {
    type Response = TokioIo<Pipe>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (near, far) = tokio::io::duplex(64 * 1024);
        let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        tokio::spawn(serve(far, (self.respond)(number)));
        ready(Ok(TokioIo::new(Pipe(near))))
    }
}

/// The client's end of a connection. The pool needs the trait `Connection`.
pub(crate) struct Pipe(DuplexStream);

impl Connection for Pipe {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Serves one request per connection.
async fn serve(mut peer: DuplexStream, (bytes, then): (&'static str, Then)) {
    let mut request = [0; 4096];
    loop {
        let read = peer.read(&mut request).await.unwrap_or(0);
        if read == 0 {
            return;
        }
        if !matches!(then, Then::AfterUpload) || request[..read].ends_with(b"\r\n0\r\n\r\n") {
            break;
        }
    }
    if peer.write_all(bytes.as_bytes()).await.is_err() {
        return;
    }
    if let Then::Stall = then {
        let _hung_up = peer.read(&mut request).await;
    }
}

/// Returns a response with a body from `make`.
pub(crate) async fn respond(make: impl Fn() -> Body + Clone) -> Result<Response<Body>, BoxError> {
    Ok(Response::new(make()))
}
