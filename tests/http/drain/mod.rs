//! `DrainBodyLayer`. `e2e/interop` runs it behind nginx.

mod connection;
mod limits;
mod responses;

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use mainstay::http::{DrainBodyLayer, DrainedBody};
use test_support::{Broken, Item, Metrics};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tower::{Layer as _, ServiceExt as _, service_fn};

/// The longest rest after which the connection is reused.
const SHORT: u64 = 16 * 1024;
const LONG: u64 = 900_000;

/// A request body whose frames come from a [`Client`].
struct Upload {
    frames: mpsc::UnboundedReceiver<Item>,
    /// The bytes that were not read yet, if the length is known.
    rest: Option<u64>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Item>> {
        let frame = ready!(self.frames.poll_recv(cx));
        if let (Some(Ok(frame)), Some(rest)) = (&frame, &mut self.rest) {
            *rest -= frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.rest == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.rest.map_or_default(SizeHint::with_exact)
    }
}

/// Sends an [`Upload`]. Dropping it ends the body.
struct Client(mpsc::UnboundedSender<Item>);

impl Client {
    /// Returns false if the body was dropped.
    fn send(&self, bytes: u64) -> bool {
        let data = Bytes::from(vec![0; usize::try_from(bytes).unwrap()]);
        self.0.send(Ok(Frame::data(data))).is_ok()
    }

    /// Returns true while the body exists, which keeps a real connection open.
    fn is_open(&self) -> bool {
        !self.0.is_closed()
    }

    async fn time_until_close(&self) -> Duration {
        let start = Instant::now();
        self.0.closed().await;
        start.elapsed()
    }
}

/// Returns an HTTP/1.1 request whose body has not been sent yet.
fn upload(length: impl Into<Option<u64>>) -> (Client, Request<Upload>) {
    let (sender, frames) = mpsc::unbounded_channel();
    let rest = length.into();
    let request = Request::post("/").body(Upload { frames, rest });
    (Client(sender), request.unwrap())
}

fn metered(make: impl FnOnce() -> DrainBodyLayer) -> (DrainBodyLayer, Metrics) {
    let metrics = Metrics::of("drain_body", "http");
    (metrics.record(make), metrics)
}

async fn call<R: Body>(
    layer: &DrainBodyLayer,
    request: Request<Upload>,
    handler: impl AsyncFn(Request<DrainedBody<Upload>>) -> Response<R>,
) -> Response<R> {
    let inner = service_fn(async |request| Ok::<_, Infallible>(handler(request).await));
    layer.layer(inner).oneshot(request).await.unwrap()
}

/// Calls a handler that does not read the body.
async fn reject(layer: &DrainBodyLayer, request: Request<Upload>) -> Response<String> {
    call(layer, request, async |_| Response::default()).await
}

fn announces_close<R>(response: &Response<R>) -> bool {
    let connection = response.headers().get("connection");
    connection.is_some_and(|value| value == "close")
}
