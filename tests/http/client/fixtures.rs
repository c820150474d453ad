//! Scripted bodies, and a loopback server that disconnects or stalls.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use http::{Request, Response};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use mainstay::breaker::{BreakerConfig, BreakerHandle};
use mainstay::{Ratio, Rejection, StackError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tower::BoxError;

use crate::support::{Body, Item, data};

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
pub(crate) struct Server {
    pub(crate) uri: String,
    requests: Arc<AtomicU32>,
}

impl Server {
    pub(crate) async fn start(respond: fn(u32) -> (&'static str, Then)) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((peer, _)) = listener.accept().await {
                let number = counted.fetch_add(1, Ordering::Relaxed) + 1;
                tokio::spawn(serve(peer, respond(number)));
            }
        });
        Self { uri, requests }
    }

    pub(crate) fn requests(&self) -> u32 {
        self.requests.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self) -> Request<Full<Bytes>> {
        Request::get(&self.uri).body(Full::default()).unwrap()
    }
}

/// Serves one request per connection.
async fn serve(mut peer: TcpStream, (bytes, then): (&'static str, Then)) {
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

pub(crate) fn hyper<B>() -> Client<HttpConnector, B>
where
    B: http_body::Body + Send,
    B::Data: Send,
{
    Client::builder(TokioExecutor::new()).build_http()
}

/// Returns a response with a body from `make`.
pub(crate) async fn respond(make: impl Fn() -> Body + Clone) -> Result<Response<Body>, BoxError> {
    Ok(Response::new(make()))
}
