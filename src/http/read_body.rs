//! A body that has been read completely, partly or not at all.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use pin_project::pin_project;

/// A body that was read before it is forwarded: completely, up to a limit, or not at all. It
/// returns the buffered data first, and then the rest.
///
/// Data, trailers and errors are those of the original body, in the same order. Only the boundaries
/// between frames can differ.
#[pin_project]
// The bound is on the struct, because the struct stores the error of the body.
pub struct ReadBody<B: Body> {
    data: Bytes,
    #[pin]
    rest: Rest<B, B::Error>,
}

#[pin_project(project = RestProjection)]
enum Rest<B, E> {
    Ended,
    /// Boxed, because few bodies have trailers, and each move of a body would copy their 96 bytes.
    Trailers(Option<Box<HeaderMap>>),
    More(#[pin] B),
    Failed(Option<E>),
}

impl<B: Body> ReadBody<B> {
    /// Wraps a body that has not been read. The result converts from `Bytes`, which a fallback
    /// needs and hyper's `Incoming` lacks.
    pub const fn new(body: B) -> Self {
        Self::partly_read(Bytes::new(), body)
    }

    /// Wraps a partly read body: first `data`, then the rest in `body`.
    pub(super) const fn partly_read(data: Bytes, body: B) -> Self {
        Self {
            data,
            rest: Rest::More(body),
        }
    }

    /// Wraps a body that failed with `error` after `data`.
    pub(super) const fn failed(data: Bytes, error: B::Error) -> Self {
        Self {
            data,
            rest: Rest::Failed(Some(error)),
        }
    }

    /// Wraps a completely read body.
    pub(super) fn whole(data: Bytes, trailers: Option<HeaderMap>) -> Self {
        Self {
            data,
            rest: trailers.map_or(Rest::Ended, |trailers| {
                Rest::Trailers(Some(Box::new(trailers)))
            }),
        }
    }

    /// Returns the buffered data that has not been returned as a frame yet.
    pub(super) const fn data(&self) -> &Bytes {
        &self.data
    }

    /// Returns the buffered trailers, if they have not been returned as a frame yet.
    pub(super) fn trailers(&self) -> Option<&HeaderMap> {
        match &self.rest {
            Rest::Trailers(trailers) => trailers.as_deref(),
            Rest::Ended | Rest::More(_) | Rest::Failed(_) => None,
        }
    }
}

/// A complete body, for the responses of [`RespondLayer`](crate::http::RespondLayer).
impl<B: Body> From<Bytes> for ReadBody<B> {
    fn from(data: Bytes) -> Self {
        Self::whole(data, None)
    }
}

/// An empty body, for gRPC responses without a body.
impl<B: Body> Default for ReadBody<B> {
    fn default() -> Self {
        Self::from(Bytes::new())
    }
}

impl<B: Body<Data = Bytes>> Body for ReadBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut this = self.project();
        if !this.data.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(this.data)))));
        }
        let frame = match this.rest.as_mut().project() {
            RestProjection::Ended => None,
            RestProjection::Trailers(trailers) => trailers
                .take()
                .map(|trailers| Ok(Frame::trailers(*trailers))),
            RestProjection::Failed(error) => error.take().map(Err),
            RestProjection::More(body) => return Poll::Ready(ready!(body.poll_frame(cx))),
        };
        this.rest.set(Rest::Ended);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_empty()
            && match &self.rest {
                Rest::Ended => true,
                Rest::More(body) => body.is_end_stream(),
                Rest::Trailers(_) | Rest::Failed(_) => false,
            }
    }

    fn size_hint(&self) -> SizeHint {
        let read = self.data.len() as u64;
        let rest = match &self.rest {
            Rest::Ended => return SizeHint::with_exact(read),
            Rest::More(body) => body.size_hint(),
            // Not exact: an HTTP/1.1 message with a `Content-Length` cannot have trailers.
            Rest::Trailers(_) | Rest::Failed(_) => SizeHint::new(),
        };
        let mut hint = SizeHint::new();
        if let Some(upper) = rest.upper().and_then(|rest| rest.checked_add(read)) {
            hint.set_upper(upper);
        }
        hint.set_lower(rest.lower().saturating_add(read));
        hint
    }
}

/// Manual impl, because the content of a body must not appear in logs.
impl<B: Body> fmt::Debug for ReadBody<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rest = match &self.rest {
            Rest::Ended => "ended",
            Rest::Trailers(_) => "trailers",
            Rest::More(_) => "more",
            Rest::Failed(_) => "failed",
        };
        f.debug_struct("ReadBody")
            .field("read", &self.data.len())
            .field("rest", &rest)
            .finish()
    }
}
