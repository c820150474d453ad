//! The inner services of the cases, and one call.

use std::future::{Ready, ready};
use std::hint::black_box;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use tower::{BoxError, Layer, Service};

/// A measured service. Several threads may share its layer.
pub(crate) trait Case: Service<u64, Response = u64> + Clone + Send {}

impl<S: Service<u64, Response = u64> + Clone + Send> Case for S {}

/// The inner service of a case: [`Answer`] or [`AnswerLater`].
pub(crate) trait Inner:
    Service<u64, Response = u64, Error = BoxError, Future: Send + 'static>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> Inner for S where
    S: Service<u64, Response = u64, Error = BoxError, Future: Send + 'static>
        + Clone
        + Send
        + Sync
        + 'static
{
}

/// Creates a runtime for the timers of the cases. No task runs on it.
pub(crate) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime")
}

/// Makes one call and polls it to its end. No case has to wait.
pub(crate) fn call<S: Service<u64, Response = u64>>(service: &mut S, request: u64) -> bool {
    let mut cx = Context::from_waker(Waker::noop());
    let Poll::Ready(Ok(())) = service.poll_ready(&mut cx) else {
        return false;
    };
    let mut response = pin!(service.call(black_box(request)));
    for _ in 0..2 {
        if let Poll::Ready(answer) = response.as_mut().poll(&mut cx) {
            return black_box(answer).is_ok();
        }
    }
    false
}

/// Responds at once.
#[derive(Clone, Default)]
pub(crate) struct Answer;

impl Service<u64> for Answer {
    type Response = u64;
    type Error = BoxError;
    type Future = Ready<Result<u64, BoxError>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: u64) -> Self::Future {
        ready(Ok(request))
    }
}

/// Responds at the second poll.
#[derive(Clone, Default)]
pub(crate) struct AnswerLater;

/// A future that is pending once.
pub(crate) struct Later(Option<u64>, bool);

impl Future for Later {
    type Output = Result<u64, BoxError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if std::mem::replace(&mut self.1, true) {
            return Poll::Ready(Ok(self.0.take().unwrap_or_default()));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Service<u64> for AnswerLater {
    type Response = u64;
    type Error = BoxError;
    type Future = Later;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: u64) -> Later {
        Later(Some(request), false)
    }
}

/// Applies a layer whose settings are valid.
pub(crate) fn layer<L, E: std::fmt::Debug, S>(layer: Result<L, E>, inner: S) -> L::Service
where
    L: Layer<S>,
{
    layer.expect("settings in range").layer(inner)
}
