//! A body with time limits.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use pin_project::pin_project;
use tower::BoxError;

use crate::signal::BodyReport;
use crate::telemetry::CallGuard;
use crate::value::Name;

use super::BodyLimits;
use super::layer_state::BodyLayerState;
use super::limited_body::{BodyError, LimitedBody};

/// A body that fails when a time limit passes.
///
/// The error contains a [`Rejection`](crate::Rejection) of kind `Timeout` or `DeadlineExceeded`
/// with [`Executed::Unknown`](crate::Executed::Unknown). Read it with
/// [`StackError::rejection`](crate::StackError::rejection).
///
/// # When the limits run
/// | Limit | Runs |
/// |---|---|
/// | `first`, `total` | from the creation of this body; for a response, from the arrival of its headers |
/// | `idle` | while a reader waits: from a pending poll until the next frame |
///
/// A slow reader, or a reader that its own peer holds back, therefore does not use up the sender's
/// time. But start to read within `first`: a compressed body can be pending although all of it has
/// been sent.
///
/// The limits are checked only when the body is polled:
///
/// - A body that is not polled is never ended, so the body and its resources remain. If slow
///   readers must not hold resources, limit the readers too. The layers release only its bulkhead
///   permit: after `total`, and on a server at the deadline.
/// - A frame that is available is returned even if a limit has passed. Only a pending body is
///   ended.
/// - A body that always has a frame available is checked once every 64 frames. `total` and the
///   deadline can therefore end it up to 64 frames late.
///
/// # How the body ends
/// The inner body is dropped, then the error is returned. After that, the body returns `None`.
/// Until then, all frames, trailers, errors and size hints of the inner body pass through
/// unchanged.
///
/// While the inner body is polled, the task has its deadline
/// ([`Deadline::current`](crate::Deadline::current)). A stream that makes calls of its own can
/// therefore pass the remaining time on.
///
/// # Error type
/// The error is always [`BoxError`], for these reasons:
///
/// - hyper and axum box body errors anyway.
/// - The compiler could not infer another error type from the type of the body.
/// - With a generic error type, the response of one stack would not fit into the next stack.
///
/// # Cost
/// A body with a limit allocates once. A body that is ready at every poll starts no timer. The
/// clock is read:
///
/// - when the body is created, if `first` or `total` is set;
/// - once per wait;
/// - never, if the body has no limit.
///
/// ```
/// use bytes::Bytes;
/// use http_body_util::{BodyExt, Full, StreamBody};
/// use mainstay::http::{BodyLimits, BodyTimeoutConfig, TimedBody};
/// use mainstay::{Kind, StackError};
/// use std::time::Duration;
/// # use http_body::Frame;
/// # use std::convert::Infallible;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let limits = BodyLimits::new(&BodyTimeoutConfig::default().first(Duration::from_secs(5)))?;
///
/// let upload = TimedBody::new(Full::<Bytes>::from("all of it"), limits, "upload");
/// assert_eq!(upload.collect().await?.to_bytes(), "all of it");
///
/// let silent = futures::stream::pending::<Result<Frame<Bytes>, Infallible>>();
/// let upload = TimedBody::new(StreamBody::new(silent), limits, "upload");
/// let error = upload.collect().await.unwrap_err();
/// assert_eq!(error.rejection().map(|rejection| rejection.kind()), Some(Kind::Timeout));
/// # Ok(())
/// # }
/// ```
#[pin_project]
#[derive(Debug)]
pub struct TimedBody<B> {
    #[pin]
    limited: LimitedBody<B>,
}

impl<B: Body> TimedBody<B> {
    /// Limits `body` from now on. `name` is the name in errors. No metrics are recorded.
    ///
    /// [`BodyTimeoutLayer`](super::BodyTimeoutLayer) wraps responses. Use this function for other
    /// bodies, such as request bodies that arrive slowly.
    pub fn new(body: B, limits: BodyLimits, name: impl Into<Name>) -> Self {
        Self {
            limited: LimitedBody::named(body, limits, name.into()),
        }
    }

    pub(super) const fn unlimited(body: B) -> Self {
        Self {
            limited: LimitedBody::unlimited(body),
        }
    }

    pub(super) fn counted(
        body: B,
        limits: BodyLimits,
        call_guard: CallGuard<BodyLayerState>,
    ) -> Self {
        Self {
            limited: LimitedBody::counted(body, limits, call_guard),
        }
    }

    pub(super) fn reporting(mut self, report: Option<BodyReport>) -> Self {
        if let Some(report) = report {
            self.limited.report_to(report);
        }
        self
    }
}

/// A body without limits, for the responses of [`RespondLayer`](crate::http::RespondLayer).
impl<B: From<Bytes>> From<Bytes> for TimedBody<B> {
    fn from(bytes: Bytes) -> Self {
        Self {
            limited: LimitedBody::unlimited(bytes.into()),
        }
    }
}

/// A body without limits, for the responses of `grpc::RespondLayer`.
impl<B: Default> Default for TimedBody<B> {
    fn default() -> Self {
        Self {
            limited: LimitedBody::unlimited(B::default()),
        }
    }
}

impl<B> Body for TimedBody<B>
where
    B: Body,
    B::Error: Into<BoxError>,
{
    type Data = B::Data;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, BoxError>>> {
        self.project()
            .limited
            .poll_frame(cx)
            .map_err(|cause| match cause {
                BodyError::Inner(error) => error.into(),
                BodyError::Expired(rejection) => rejection.into(),
            })
    }

    fn is_end_stream(&self) -> bool {
        self.limited.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.limited.size_hint()
    }
}
