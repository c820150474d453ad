//! Wraps the bodies of a server's call, if they have the type of tonic or axum. The type stays.

use std::any::Any;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum_core::body::Body as AxumBody;
use bytes::Bytes;
use http::Response;
use http_body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

use super::Code;
use super::late_status::LateStatus;

/// Shows a cancelled request stream to its handler as an error. tonic shows it as a clean end, so
/// the handler would take a part of an upload for the whole.
pub(super) fn fail_if_cancelled(request_body: &mut dyn Any) {
    wrap(request_body, || Watch::Cancellation);
}

/// Lets the body report its status to the response's listeners, unless an inner layer does that.
pub(super) fn report_status<B: 'static>(response: &mut Response<B>) {
    if LateStatus::is_missing(response) {
        let status = LateStatus::share(response);
        wrap(response.body_mut(), || Watch::Status(status));
    }
}

fn wrap(body: &mut dyn Any, watch: impl FnOnce() -> Watch) {
    let watched = |inner| Watched {
        inner,
        watch: watch(),
    };
    if let Some(body) = body.downcast_mut::<Body>() {
        *body = Body::new(watched(mem::take(body)));
    } else if let Some(body) = body.downcast_mut::<AxumBody>() {
        *body = AxumBody::new(watched(Body::new(mem::take(body))));
    }
}

struct Watched {
    inner: Body,
    watch: Watch,
}

enum Watch {
    Cancellation,
    Status(LateStatus),
}

impl http_body::Body for Watched {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut item = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        match (&mut self.watch, &mut item) {
            (Watch::Cancellation, Some(Err(status))) if status.code() == tonic::Code::Cancelled => {
                *status = Status::aborted("the caller cancelled before its request ended");
            }
            (Watch::Cancellation, _) => {}
            (Watch::Status(status), item) => status.read(item.as_ref(), |_| Code::Unknown),
        }
        Poll::Ready(item)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
