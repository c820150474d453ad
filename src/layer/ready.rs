//! Calls a service at once if it is ready, for layers whose own `poll_ready` does not ask it.

use std::mem;
use std::task::{Context, Poll, Waker};

use tower::Service;

/// The result of [`call_if_ready`].
pub(crate) enum CallIfReady<S: Service<Req>, Req> {
    /// The service was ready. Contains its response future.
    Called(S::Future),
    /// `poll_ready` failed.
    Failed(S::Error),
    /// The service was pending. Poll it until it is ready, and then call it.
    NotReady(S, Req),
}

/// Calls `service` if it is ready now.
///
/// This check registers no waker, so a service that was pending must be polled again. An instance
/// that was pending or has failed is replaced by a clone, because the next call must not use it.
#[inline]
pub(crate) fn call_if_ready<S, Req>(service: &mut S, request: Req) -> CallIfReady<S, Req>
where
    S: Service<Req> + Clone,
{
    match service.poll_ready(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(())) => CallIfReady::Called(service.call(request)),
        Poll::Ready(Err(error)) => {
            *service = service.clone();
            CallIfReady::Failed(error)
        }
        Poll::Pending => {
            let fresh = service.clone();
            CallIfReady::NotReady(mem::replace(service, fresh), request)
        }
    }
}
