//! The body of a response that may have come from a fallback.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http_body::{Body, Frame, SizeHint};
use pin_project::pin_project;
use tower::BoxError;

use crate::sync::Lock;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The body `B` of the service, or the body of its [fallback](crate::fallback).
#[pin_project]
pub struct FallbackBody<B>(#[pin] Source<B>);

#[pin_project(project = SourceProjection)]
enum Source<B> {
    Primary(#[pin] B),
    InMemory {
        data: Bytes,
        /// True until the trailers of a successful gRPC call are returned.
        has_trailers: bool,
    },
    /// The lock makes any body `Sync`.
    Secondary(Lock<Pin<Box<dyn Body<Data = Bytes, Error = BoxError> + Send>>>),
}

impl<B> FallbackBody<B> {
    pub(crate) const fn primary(body: B) -> Self {
        Self(Source::Primary(body))
    }

    /// Returns the body for a response with these headers. A gRPC call without a status gets `OK`.
    pub(crate) fn from_bytes(data: Bytes, headers: &HeaderMap) -> Self {
        let kind = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let is_grpc = matches!(kind, Some(b"application/grpc" | b"application/grpc+proto"));
        let has_trailers = is_grpc && !headers.contains_key(GRPC_STATUS);
        Self(Source::InMemory { data, has_trailers })
    }

    pub(crate) fn secondary<T>(body: T) -> Self
    where
        T: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Self(Source::Secondary(Lock::new(Box::pin(
            FallbackBody::primary(body),
        ))))
    }
}

/// A body in memory, for the responses of [`RespondLayer`](super::RespondLayer).
impl<B> From<Bytes> for FallbackBody<B> {
    fn from(data: Bytes) -> Self {
        Self::from_bytes(data, &HeaderMap::new())
    }
}

impl<B> Default for FallbackBody<B> {
    fn default() -> Self {
        Bytes::new().into()
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>>> Body for FallbackBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.project().0.project() {
            SourceProjection::Primary(body) => body.poll_frame(cx).map_err(Into::into),
            SourceProjection::Secondary(body) => body.lock().as_mut().poll_frame(cx),
            SourceProjection::InMemory { data, .. } if !data.is_empty() => {
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(data)))))
            }
            SourceProjection::InMemory { has_trailers, .. } => {
                let ok = || HeaderMap::from_iter([(GRPC_STATUS, HeaderValue::from_static("0"))]);
                Poll::Ready(std::mem::take(has_trailers).then(|| Ok(Frame::trailers(ok()))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Primary(body) => body.is_end_stream(),
            Source::InMemory { data, has_trailers } => data.is_empty() && !has_trailers,
            Source::Secondary(body) => body.lock().is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Primary(body) => body.size_hint(),
            Source::InMemory { data, .. } => SizeHint::with_exact(data.len() as u64),
            Source::Secondary(body) => body.lock().size_hint(),
        }
    }
}

impl<B> fmt::Debug for FallbackBody<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FallbackBody").finish_non_exhaustive()
    }
}
