//! Wraps the bodies of a server's call, if they have the type of tonic or axum. The type stays.

use std::any::Any;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum_core::body::Body as AxumBody;
use bytes::Bytes;
use http::Response;
use http_body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;
use tower::BoxError;

#[cfg(feature = "bulkhead")]
use crate::http::HeldBody;
use crate::http::ReadBody;

use super::Code;
use super::late_status::LateStatus;

/// Shows a cancelled request stream to its handler as an error. tonic shows it as a clean end, so
/// the handler would take a part of an upload for the whole.
pub(super) fn fail_if_cancelled(request_body: &mut dyn Any) {
    if let Some(body) = request_body.downcast_mut::<Body>() {
        body.watch(Watch::Cancellation);
    } else if let Some(body) = request_body.downcast_mut::<AxumBody>() {
        body.watch(Watch::Cancellation);
    }
}

/// Lets the body report its status to the response's listeners, unless an inner layer does that.
pub(super) fn report_status<B: 'static>(response: &mut Response<B>) {
    if !LateStatus::is_missing(response) {
        return;
    }
    let watch = Watch::Status(LateStatus::share(response));
    // The idempotency layer makes a `ReadBody` of the handler's body.
    let kinds = [
        find::<Body>,
        find::<AxumBody>,
        find::<ReadBody<Body>>,
        find::<ReadBody<AxumBody>>,
    ];
    for find in kinds {
        if let Some(body) = find(response.body_mut()) {
            return body.watch(watch);
        }
    }
}

/// Returns `body` if it is a `B`, or the `B` inside the body of a bulkhead.
fn find<B: Watchable + 'static>(body: &mut dyn Any) -> Option<&mut dyn Watchable> {
    if body.is::<B>() {
        return Some(body.downcast_mut::<B>()?);
    }
    find_held::<B>(body)
}

#[cfg(feature = "bulkhead")]
fn find_held<B: Watchable + 'static>(body: &mut dyn Any) -> Option<&mut dyn Watchable> {
    Some(body.downcast_mut::<HeldBody<B>>()?.inner_mut())
}

#[cfg(not(feature = "bulkhead"))]
const fn find_held<B>(_: &mut dyn Any) -> Option<&mut dyn Watchable> {
    None
}

/// A body type that can hold a [`Watched`] body.
trait Watchable {
    fn watch(&mut self, watch: Watch);
}

impl Watchable for Body {
    fn watch(&mut self, watch: Watch) {
        *self = Self::new(Watched::take(self, watch));
    }
}

impl Watchable for AxumBody {
    fn watch(&mut self, watch: Watch) {
        *self = Self::new(Watched::take(self, watch));
    }
}

impl Watchable for ReadBody<Body> {
    fn watch(&mut self, watch: Watch) {
        *self = Self::new(Body::new(Watched::take(self, watch)));
    }
}

impl Watchable for ReadBody<AxumBody> {
    fn watch(&mut self, watch: Watch) {
        *self = Self::new(AxumBody::new(Watched::take(self, watch)));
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

impl Watched {
    fn take<B>(body: &mut B, watch: Watch) -> Self
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Default + Send + 'static,
    {
        let inner = Body::new(mem::take(body));
        Self { inner, watch }
    }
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
                let aborted = Status::aborted("the caller cancelled before its request ended");
                // hyper finds the reason of the reset there, if a gateway forwards this body.
                let cancelled = mem::replace(status, aborted);
                status.set_source(Arc::new(cancelled));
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
