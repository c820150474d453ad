//! Bodies with chosen frames.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream;
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};

/// The error of a body that breaks off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken;

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("connection reset")
    }
}

impl std::error::Error for Broken {}

/// A body of any kind.
pub type Body = UnsyncBoxBody<Bytes, Broken>;

/// A frame, or the error in its place.
pub type Item<E = Broken> = Result<Frame<Bytes>, E>;

/// Returns a frame with these bytes.
pub fn data<E>(bytes: &'static str) -> Item<E> {
    Ok(Frame::data(Bytes::from_static(bytes.as_bytes())))
}

/// Returns a frame with these trailers.
pub fn trailers<E>(fields: &[(&'static str, &str)]) -> Item<E> {
    Ok(Frame::trailers(headers(fields)))
}

/// Returns these fields.
pub fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
    let fields = fields.iter();
    fields
        .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
        .collect::<HeaderMap>()
}

/// Returns a body of unknown length with these frames.
pub fn frames<const N: usize>(items: [Item; N]) -> Body {
    StreamBody::new(stream::iter(items)).boxed_unsync()
}

/// Returns a body of known length.
pub fn full(bytes: impl AsRef<[u8]>) -> Body {
    let body = Full::new(Bytes::copy_from_slice(bytes.as_ref()));
    body.map_err(|never| match never {}).boxed_unsync()
}

/// A body whose size comes from a `Content-Length`, whatever its frames are.
#[derive(Debug)]
pub struct Declared<B> {
    bytes_left: u64,
    inner: Pin<Box<B>>,
}

impl<B> Declared<B> {
    /// Declares this length for `inner`.
    pub fn new(length: u64, inner: B) -> Self {
        Self {
            bytes_left: length,
            inner: Box::pin(inner),
        }
    }
}

impl<B: http_body::Body<Data = Bytes>> http_body::Body for Declared<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Item<B::Error>>> {
        let item = ready!(self.inner.as_mut().poll_frame(cx));
        if let Some(Ok(frame)) = &item {
            self.bytes_left -= frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        Poll::Ready(item)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left)
    }
}
