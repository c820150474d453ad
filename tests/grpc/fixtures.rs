//! Handmade responses of a gRPC service.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use mainstay::Error;
use test_support::{Body, Broken, Item, data, frames, headers, trailers};
use tower::Service;

/// Creates a response that has only headers.
pub(crate) fn trailers_only(fields: &[(&'static str, &str)]) -> Response<Body> {
    let mut response = Response::new(Body::default());
    *response.headers_mut() = headers(fields);
    response
}

pub(crate) fn status(code: &str) -> Response<Body> {
    trailers_only(&[("grpc-status", code)])
}

pub(crate) fn message() -> Item {
    data("\0\0\0\0\x02hi")
}

/// Creates a response with these frames, and without a status in its headers.
pub(crate) fn streaming<const N: usize>(items: [Item; N]) -> Response<Body> {
    Response::new(frames(items))
}

/// Creates a response with one message, followed by the status.
pub(crate) fn reply(code: &str) -> Response<Body> {
    streaming([message(), trailers(&[("grpc-status", code)])])
}

/// A request that the upstream received: its path, and its header with the number of earlier
/// attempts.
pub(crate) type Sent = (String, Option<String>);

/// Returns the responses of a script, and `OK` after its end.
#[derive(Clone, Default)]
pub(crate) struct Upstream {
    script: Arc<Mutex<VecDeque<Response<Body>>>>,
    sent: Arc<Mutex<Vec<Sent>>>,
}

impl Upstream {
    pub(crate) fn of<const N: usize>(script: [Response<Body>; N]) -> Self {
        let upstream = Self::default();
        upstream.script.lock().unwrap().extend(script);
        upstream
    }

    pub(crate) fn sent(&self) -> Vec<Sent> {
        self.sent.lock().unwrap().clone()
    }
}

impl<B> Service<Request<B>> for Upstream {
    type Response = Response<Body>;
    type Error = Error<Broken>;
    type Future = std::future::Ready<Result<Response<Body>, Error<Broken>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let before = request.headers().get("grpc-previous-rpc-attempts");
        let before = before.map(|value| value.to_str().unwrap().to_owned());
        let path = request.uri().path().to_owned();
        self.sent.lock().unwrap().push((path, before));
        let response = self.script.lock().unwrap().pop_front();
        std::future::ready(Ok(response.unwrap_or_else(|| reply("0"))))
    }
}

pub(crate) fn request(path: &str) -> Request<Bytes> {
    Request::post(path).body(Bytes::new()).unwrap()
}
