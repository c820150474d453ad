//! The response future of the layer that drains request bodies.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::header::CONNECTION;
use http::{HeaderValue, Response, StatusCode, Version};
use http_body::Body;
use pin_project::pin_project;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::time::{self, Timer};

use super::body::LargeRemainder;
use super::task::{DrainEnd, IDLE_MAX};

/// The longest delay of a response. A stalled drain ends after the same time.
const DELAY_MAX: Duration = IDLE_MAX;

/// The longest wait for the end of a chunked body. A handler may ignore a small body, and axum's
/// `Multipart` stops before the last chunk. Each such call would otherwise close its connection.
/// The end has usually arrived, so this covers only the switch between two tasks.
const LAST_CHUNK_WAIT: Duration = Duration::from_millis(5);

/// The response future of a [`DrainBody`](super::DrainBody).
///
/// # Cancel safety
/// Dropping it at any time drops the inner future, or its response. A drain goes on.
#[pin_project]
pub struct DrainBodyFuture<F, R> {
    #[pin]
    stage: Stage<F, R>,
    version: Version,
    /// `None` if the body needs no drain, or is short.
    large_remainder: Option<oneshot::Receiver<LargeRemainder>>,
}

#[pin_project(project = StageProjection)]
enum Stage<F, R> {
    Called(#[pin] F),
    Delayed {
        /// A delay is rare, so the box keeps the future of every other call small.
        response: Option<Box<Response<R>>>,
        drain: JoinHandle<DrainEnd>,
        #[pin]
        timer: Timer,
    },
    Ended,
}

impl<F, R> DrainBodyFuture<F, R> {
    pub(super) const fn new(
        inner: F,
        version: Version,
        large_remainder: Option<oneshot::Receiver<LargeRemainder>>,
    ) -> Self {
        Self {
            stage: Stage::Called(inner),
            version,
            large_remainder,
        }
    }
}

impl<F, R, E> Future for DrainBodyFuture<F, R>
where
    F: Future<Output = Result<Response<R>, E>>,
    R: Body,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let mut this = self.project();
        if let StageProjection::Called(inner) = this.stage.as_mut().project() {
            let result = ready!(inner.poll(cx));
            // The inner future may still own the body, so it is dropped before the report is read.
            this.stage.set(Stage::Ended);
            let report = this
                .large_remainder
                .as_mut()
                .map(oneshot::Receiver::try_recv);
            let Some(Ok(remainder)) = report else {
                return Poll::Ready(result);
            };
            let mut response = result?;
            let (drain, delay) = match remainder.drain {
                Some(drain) if ends_by_close(*this.version, &response) => {
                    announce_close(&mut response);
                    (drain, DELAY_MAX)
                }
                Some(drain) if remainder.may_keep_connection => (drain, LAST_CHUNK_WAIT),
                _ => {
                    announce_close(&mut response);
                    return Poll::Ready(Ok(response));
                }
            };
            this.stage.set(Stage::Delayed {
                response: Some(Box::new(response)),
                drain,
                timer: Timer::armed(time::after(time::now(), delay)),
            });
        }
        let StageProjection::Delayed {
            response,
            drain,
            timer,
        } = this.stage.project()
        else {
            unreachable!("a future is not polled after completion")
        };
        let end = Pin::new(drain).poll(cx);
        if end.is_pending() {
            ready!(timer.poll_fired(cx));
        }
        let Some(mut response) = response.take() else {
            unreachable!("a future is not polled after completion")
        };
        if !matches!(end, Poll::Ready(Ok(DrainEnd::Drained))) {
            announce_close(&mut response);
        }
        Poll::Ready(Ok(*response))
    }
}

/// Manual impl, because the content of a response must not appear in logs.
impl<F, R> fmt::Debug for DrainBodyFuture<F, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DrainBodyFuture").finish_non_exhaustive()
    }
}

fn announce_close<R>(response: &mut Response<R>) {
    // An upgrade needs its own `Connection` header.
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let close = HeaderValue::from_static("close");
        // `insert` would panic if the map of headers is full.
        drop(response.headers_mut().try_insert(CONNECTION, close));
    }
}

/// Returns true if only the close of the connection marks the end of the response.
///
/// Such a response should follow the drain. hyper closes only after the drain, but nginx stops
/// sending when it has the headers, so the drain would stall.
fn ends_by_close(version: Version, response: &Response<impl Body>) -> bool {
    version == Version::HTTP_10 && response.body().size_hint().exact().is_none()
}
