//! Reads a body into memory, up to a limit, and finds the end of a body.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_body::{Body, Frame};
use tokio::task::coop;

/// The part of a body that has been read. Frames are joined, so a body of many small frames uses no
/// more memory than its bytes.
#[derive(Debug, Default)]
pub(super) struct BodyBuffer {
    data: Data,
    pub(super) trailers: Option<HeaderMap>,
}

#[derive(Debug)]
enum Data {
    /// One frame, not copied.
    One(Bytes),
    Joined(BytesMut),
}

impl Default for Data {
    fn default() -> Self {
        Self::One(Bytes::new())
    }
}

/// Why reading stopped.
#[derive(Debug)]
pub(super) enum ReadEnd<E> {
    /// The body ended.
    Complete,
    /// The body is longer than the limit.
    LimitExceeded,
    Failed(E),
}

impl BodyBuffer {
    /// Reads until the body ends, or until more than `max_bytes` bytes of data are buffered.
    pub(super) fn poll_read<B: Body>(
        &mut self,
        mut body: Pin<&mut B>,
        max_bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<ReadEnd<B::Error>> {
        loop {
            // A body with an endless supply of empty frames must not block the thread.
            let coop_budget = ready!(coop::poll_proceed(cx));
            let frame = ready!(body.as_mut().poll_frame(cx));
            coop_budget.made_progress();
            match frame {
                None => return Poll::Ready(ReadEnd::Complete),
                Some(Err(error)) => return Poll::Ready(ReadEnd::Failed(error)),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(mut data) => {
                        // This does not copy `Bytes`.
                        self.data.push(data.copy_to_bytes(data.remaining()));
                        if self.data.len() > max_bytes {
                            return Poll::Ready(ReadEnd::LimitExceeded);
                        }
                    }
                    Err(frame) => {
                        if let Ok(trailers) = frame.into_trailers() {
                            self.trailers = Some(trailers);
                            return Poll::Ready(ReadEnd::Complete);
                        }
                    }
                },
            }
        }
    }

    pub(super) fn into_parts(self) -> (Bytes, Option<HeaderMap>) {
        let data = match self.data {
            Data::One(data) => data,
            Data::Joined(data) => data.freeze(),
        };
        (data, self.trailers)
    }
}

impl Data {
    fn len(&self) -> usize {
        match self {
            Self::One(data) => data.len(),
            Self::Joined(data) => data.len(),
        }
    }

    fn push(&mut self, more: Bytes) {
        match self {
            Self::One(data) if data.is_empty() => *data = more,
            Self::One(data) => {
                let mut joined = BytesMut::with_capacity(data.len().saturating_add(more.len()));
                joined.extend_from_slice(data);
                joined.extend_from_slice(&more);
                *self = Self::Joined(joined);
            }
            Self::Joined(data) => data.extend_from_slice(&more),
        }
    }
}

/// Returns true for event streams, which end only when the client disconnects.
pub(super) fn is_event_stream(headers: &HeaderMap) -> bool {
    let value = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let kind = value.and_then(|value| value.split(|byte| *byte == b';').next());
    kind.is_some_and(|kind| kind.trim_ascii().eq_ignore_ascii_case(b"text/event-stream"))
}

/// The end of a body: the last frame, `None`, or an error.
#[derive(Debug)]
pub(crate) enum BodyEnd<'a, E> {
    /// The body was read completely. Holds its trailers, if any.
    Complete(Option<&'a HeaderMap>),
    /// The body failed.
    Failed(&'a E),
}

impl<'a, E> BodyEnd<'a, E> {
    /// Returns how `body` ended, if `item` is its last item. Returns `None` if more frames follow.
    ///
    /// `is_end_stream` may already be true after the last frame. The reader then never polls again,
    /// so the end must be detected here.
    pub(crate) fn of<B: Body>(
        item: Option<&'a Result<Frame<B::Data>, E>>,
        body: &B,
    ) -> Option<Self> {
        match item {
            None => Some(Self::Complete(None)),
            Some(Err(error)) => Some(Self::Failed(error)),
            Some(Ok(frame)) => match frame.trailers_ref() {
                Some(trailers) => Some(Self::Complete(Some(trailers))),
                None => body.is_end_stream().then_some(Self::Complete(None)),
            },
        }
    }
}
