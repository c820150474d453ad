//! Calls a service at once if it is ready, for layers whose own `poll_ready` does not poll the
//! inner service.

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
    match ready_now(service) {
        Ok(()) => CallIfReady::Called(service.call(request)),
        Err(NotReady::Failed(error)) => CallIfReady::Failed(error),
        Err(NotReady::Pending(service)) => CallIfReady::NotReady(service, request),
    }
}

/// The error of [`ready_now`].
pub(super) enum NotReady<S, E> {
    /// `poll_ready` failed.
    Failed(E),
    /// Contains the instance that was pending.
    Pending(S),
}

/// Makes the check of [`call_if_ready`] without the call. The caller can then create the inner
/// future directly inside its own future, which saves a copy.
#[inline]
pub(super) fn ready_now<S, Req>(service: &mut S) -> Result<(), NotReady<S, S::Error>>
where
    S: Service<Req> + Clone,
{
    let polled = service.poll_ready(&mut Context::from_waker(Waker::noop()));
    match polled {
        Poll::Ready(Ok(())) => Ok(()),
        Poll::Ready(Err(error)) => {
            drop(replace(service));
            Err(NotReady::Failed(error))
        }
        Poll::Pending => Err(NotReady::Pending(replace(service))),
    }
}

/// Replaces `service` by a clone, and returns the instance that was polled.
#[cold]
fn replace<S: Clone>(service: &mut S) -> S {
    let fresh = service.clone();
    mem::replace(service, fresh)
}
