//! A request body that fails when it is too slow.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use http_body::{Body, Frame, SizeHint};
use pin_project::pin_project;
use tower::BoxError;

use crate::error::{Executed, Kind, Rejection};
use crate::sync::Toggle;
use crate::time::{self, Timer};
use crate::value::Name;

use super::policy::Allowance;

/// The body of a request below a [`RequestBodyLayer`](super::RequestBodyLayer).
///
/// If it is too slow, every further poll returns an error with a [`Rejection`] of kind
/// [`BodyStalled`](Kind::BodyStalled). A part of the body therefore never looks complete.
#[pin_project]
#[derive(Debug)]
pub struct RequestBody<B> {
    #[pin]
    inner: B,
    stall_check: Option<StallCheck>,
}

/// The state that a body shares with the response future of its call.
#[derive(Debug)]
pub(super) struct Upload {
    name: Name,
    pub(super) has_stalled: Toggle,
    /// Set when the call returns, which ends the limit. A bidirectional stream may be silent after
    /// that.
    pub(super) has_response: Toggle,
}

impl Upload {
    pub(super) fn new(name: Name) -> Arc<Self> {
        Arc::new(Self {
            name,
            has_stalled: Toggle::new(false),
            has_response: Toggle::new(false),
        })
    }
}

#[derive(Debug)]
pub(super) struct StallCheck {
    allowance: Allowance,
    upload: Arc<Upload>,
    /// Created at the first wait. Boxed, so that the body is `Unpin` if the inner body is.
    timer: Option<Pin<Box<Timer>>>,
}

impl StallCheck {
    pub(super) const fn new(allowance: Allowance, upload: Arc<Upload>) -> Self {
        Self {
            allowance,
            upload,
            timer: None,
        }
    }

    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<BoxError> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(Timer::unarmed()));
        if !self.allowance.is_waiting() {
            let ends = self.allowance.wait(time::now());
            timer.as_mut().arm(ends);
        }
        ready!(timer.as_mut().poll_fired(cx));
        self.upload.has_stalled.turn(true);
        Poll::Ready(self.error())
    }

    fn error(&self) -> BoxError {
        Rejection::new(
            Kind::BodyStalled,
            Executed::Unknown,
            self.upload.name.clone(),
        )
        .into()
    }
}

impl<B> RequestBody<B> {
    pub(super) const fn new(inner: B, stall_check: Option<StallCheck>) -> Self {
        Self { inner, stall_check }
    }
}

impl<B: Body<Error: Into<BoxError>>> Body for RequestBody<B> {
    type Data = B::Data;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, BoxError>>> {
        let this = self.project();
        let stall_check = match this.stall_check {
            Some(stall_check) if stall_check.upload.has_stalled.is_on() => {
                return Poll::Ready(Some(Err(stall_check.error())));
            }
            Some(stall_check) if !stall_check.upload.has_response.is_on() => stall_check,
            _ => return this.inner.poll_frame(cx).map_err(Into::into),
        };
        let Poll::Ready(item) = this.inner.poll_frame(cx) else {
            return stall_check.poll_stalled(cx).map(|error| Some(Err(error)));
        };
        if let Some(Ok(frame)) = &item {
            let bytes = frame.data_ref().map_or(0, Buf::remaining);
            stall_check.allowance.receive(bytes, time::now);
        }
        Poll::Ready(item).map_err(Into::into)
    }

    fn is_end_stream(&self) -> bool {
        let has_stalled = |stall_check: &StallCheck| stall_check.upload.has_stalled.is_on();
        self.inner.is_end_stream() && !self.stall_check.as_ref().is_some_and(has_stalled)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
