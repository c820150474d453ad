//! The innermost layer of a client's stack, for a transport that fails with `BoxError`.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Request;
use pin_project::pin_project;
use tonic::body::Body;
use tower::{BoxError, Layer, Service};

use crate::context::Deadline;

use super::transport::{prepare_attempt, timeout_of};

/// Does the work of [`ChannelLayer`](super::ChannelLayer), and keeps `BoxError` as the error type.
///
/// One layer cannot do both: `Error<BoxError>` is not a `std::error::Error`.
#[derive(Clone, Copy, Debug)]
pub struct BoxedErrorsLayer;

impl<S> Layer<S> for BoxedErrorsLayer {
    type Service = BoxedErrors<S>;

    fn layer(&self, inner: S) -> BoxedErrors<S> {
        BoxedErrors { inner }
    }
}

/// A transport with the request type of a stack; made by [`BoxedErrorsLayer`].
#[derive(Clone, Copy, Debug)]
pub struct BoxedErrors<S> {
    inner: S,
}

impl<S, B> Service<Request<B>> for BoxedErrors<S>
where
    S: Service<Request<Body>, Error = BoxError>,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = BoxedErrorsFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (request, deadline) = prepare_attempt(request);
        BoxedErrorsFuture {
            inner: self.inner.call(request),
            deadline,
        }
    }
}

/// The response future of a [`BoxedErrors`].
#[pin_project]
#[derive(Debug)]
pub struct BoxedErrorsFuture<F> {
    #[pin]
    inner: F,
    deadline: Option<Deadline>,
}

impl<F, T> Future for BoxedErrorsFuture<F>
where
    F: Future<Output = Result<T, BoxError>>,
{
    type Output = Result<T, BoxError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = ready!(this.inner.poll(cx));
        let convert = |error: BoxError| match timeout_of(&*error, *this.deadline) {
            Some(timeout) => timeout.into(),
            None => error,
        };
        Poll::Ready(result.map_err(convert))
    }
}
