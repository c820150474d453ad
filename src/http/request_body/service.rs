//! The service that limits request bodies, and its future.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::{Request, Response};
use http_body::Body;
use pin_project::pin_project;
use tower::Service;

use crate::error::{Executed, Kind, StackError};
use crate::telemetry::CallGuard;

use super::body::{StallCheck, Upload};
use super::layer::Shared;
use super::policy::Allowance;
use super::{RequestBody, RequestBodyLayer};

/// Ends request bodies that stall or trickle; created by [`RequestBodyLayer`].
#[derive(Debug)]
pub struct RequestBodyLimit<S, B, C = B> /* needs S::Error: StackError (add error::layer() innermost) */
{
    pub(super) inner: S,
    pub(super) layer: RequestBodyLayer<B, C>,
}

impl<S, B, C> RequestBodyLimit<S, B, C> {
    crate::layer::accessors!();
}

/// Manual impl, because the bodies need not be `Clone`.
impl<S: Clone, B, C> Clone for RequestBodyLimit<S, B, C> {
    fn clone(&self) -> Self {
        Self {
            inner: self.inner.clone(),
            layer: self.layer.clone(),
        }
    }
}

impl<S, B, C, R> Service<Request<B>> for RequestBodyLimit<S, B, C>
where
    S: Service<Request<C>, Response = Response<R>>,
    S::Error: StackError,
    B: Body,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = RequestBodyFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let RequestBodyLayer { shared, convert } = &self.layer;
        let call_guard = CallGuard::new(shared);
        let config = shared.settings.get();
        let is_limited = config.enabled && !request.body().is_end_stream();
        let upload = is_limited.then(|| Upload::new(shared.name.clone()));
        let stall_check =
            (upload.clone()).map(|upload| StallCheck::new(Allowance::new(&config), upload));
        drop(config);
        let request = request.map(|body| convert(RequestBody::new(body, stall_check)));
        RequestBodyFuture {
            inner: self.inner.call(request),
            upload,
            call_guard,
        }
    }
}

/// The response future of a [`RequestBodyLimit`].
///
/// # Cancel safety
/// Dropping it at any time drops the inner future and counts the call as cancelled.
#[pin_project]
#[derive(Debug)]
pub struct RequestBodyFuture<F> {
    #[pin]
    inner: F,
    upload: Option<Arc<Upload>>,
    call_guard: CallGuard<Shared>,
}

impl<F, R, E> Future for RequestBodyFuture<F>
where
    F: Future<Output = Result<Response<R>, E>>,
    E: StackError,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let result = ready!(this.inner.poll(cx));
        if let Some(upload) = this.upload.take() {
            upload.has_response.turn(true);
            // A handler that succeeds without the rest of the body has done its work.
            let is_handled = result
                .as_ref()
                .is_ok_and(|response| response.status().as_u16() < 400);
            if upload.has_stalled.is_on() && !is_handled {
                let rejection = this.call_guard.reject(Kind::BodyStalled, Executed::Unknown);
                return Poll::Ready(Err(rejection.into()));
            }
        }
        this.call_guard.record_result(&result);
        Poll::Ready(result)
    }
}
