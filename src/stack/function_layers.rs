//! A type-erased stack that runs async functions.
//!
//! The layers see neither the function nor its results. The results are stored in the caller's
//! future, and only marker values pass through the layers. So the layers are compiled once, not for
//! each function.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::util::Oneshot;
use tower::{BoxError, Layer, Service};

use crate::error::{Class, Error, Failed, Rejection};
use crate::sync::{Lock, unsharded};
use crate::telemetry::earlier_failure;

use super::lent::Lent;
use super::readable::Readable;
use super::{CallError, PlainClient};

type BoxFuture<'a, E> = Pin<Box<dyn Future<Output = Result<Finished, E>> + Send + 'a>>;

/// The layers of a stack that can run any function.
#[diagnostic::on_unimplemented(
    message = "this stack cannot run every function, so it cannot become a `FunctionStack`",
    label = "these layers do not accept calls of any type",
    note = "with a fallback, a classifier or a layer that needs the result's type or `'static`, leave out `.into()`, and call `run` on the result of `build()`",
    note = "a stack of `Stack::client` is for HTTP: for functions, start with `Stack::plain_client`"
)]
pub trait FunctionLayers: Send + Sync {
    fn run<'a>(&self, function: Function<'a>) -> BoxFuture<'a, Error<Failed>>;
}

#[diagnostic::do_not_recommend]
impl<L> FunctionLayers for L
where
    L: Send + Sync + 'static + for<'a> Layer<Function<'a>, Service: Send>,
    for<'a> <L as Layer<Function<'a>>>::Service:
        Service<(), Response = Finished, Error = Error<Failed>, Future: Send>,
{
    fn run<'a>(&self, function: Function<'a>) -> BoxFuture<'a, Error<Failed>> {
        Box::pin(Oneshot::new(unsharded(move || self.layer(function)), ()))
    }
}

/// Marks an attempt that has stored a value, or an error that is not transient.
#[derive(Debug)]
pub struct Finished;

/// The innermost service of one call.
#[derive(Clone, Copy)]
pub struct Function<'a>(&'a (dyn Start + Sync + 'a));

impl fmt::Debug for Function<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Function").finish_non_exhaustive()
    }
}

impl<'a> Service<()> for Function<'a> {
    type Response = Finished;
    type Error = Failed;
    type Future = BoxFuture<'a, Failed>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failed>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Self::Future {
        self.0.start()
    }
}

/// Builds the services of the default layers once. Any other layer may need the request `()`, so
/// each call builds those around its function.
pub(super) fn erase(layers: impl FunctionLayers + 'static) -> Box<dyn FunctionLayers> {
    match (&layers as &dyn Any).downcast_ref() {
        Some(layers) => build_once(layers),
        None => Box::new(layers),
    }
}

type DefaultLayers = <PlainClient as Readable>::Layers;

fn build_once(layers: &DefaultLayers) -> Box<dyn FunctionLayers> {
    Box::new(Lent::new(layers.layer(StartAttempt)))
}

impl FunctionLayers for Lent<<DefaultLayers as Layer<StartAttempt>>::Service> {
    fn run<'a>(&self, function: Function<'a>) -> BoxFuture<'a, Error<Failed>> {
        Box::pin(self.call(function))
    }
}

/// Starts the function that is its request.
#[derive(Clone, Debug)]
pub(super) struct StartAttempt;

impl<'a> Service<Function<'a>> for StartAttempt {
    type Response = Finished;
    type Error = Failed;
    type Future = BoxFuture<'a, Failed>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failed>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, function: Function<'a>) -> Self::Future {
        function.0.start()
    }
}

#[expect(
    clippy::manual_async_fn,
    reason = "the caller cannot prove `Send` if `E` has a lifetime, as `BoxError` has"
)]
pub(super) fn run_in<P, F, Fut, T, E>(
    layers: &dyn FunctionLayers,
    is_transient: P,
    call: F,
) -> impl Future<Output = Result<T, CallError<E>>> + Send
where
    P: Fn(&E) -> bool + Send,
    F: FnMut() -> Fut + Send,
    Fut: Future<Output = Result<T, E>> + Send,
    T: Send,
    E: fmt::Debug + Into<BoxError> + Send,
{
    async move {
        let mut state = Lock::new(Call {
            function: call,
            is_transient,
            final_result: None,
            failure: None,
            markers: None,
            earlier_error: None,
            unfinished: 0,
            attempt: PhantomData,
        });
        let end = layers.run(Function(&state)).await;
        let state = state.get_mut();
        let error = match (end, state.final_result.take(), state.failure.take()) {
            (Ok(Finished), Some(final_result), _) => {
                return final_result.map_err(CallError::not_transient);
            }
            (Err(Error::Inner(_)), _, Some(failure)) => Error::Inner(failure),
            // A layer has rejected the retry. The call ends as if the budget had rejected it.
            (Err(Error::Rejected(rejection)), _, Some(failure))
                if rejection.kind().entry().class == Class::Temporary =>
            {
                Error::Inner(failure)
            }
            (Err(Error::Rejected(rejection)), _, None) => match state.earlier_error.take() {
                Some(earlier_error) => Error::Rejected(rejection.with_source(earlier_error)),
                None => Error::Rejected(rejection),
            },
            (Err(Error::Rejected(rejection)), _, Some(failure)) => {
                Error::Rejected(add_failure(rejection, failure.into(), state.unfinished))
            }
            _ => unreachable!("only an attempt makes a marker, after it has stored its result"),
        };
        Err(CallError::outage_of_function(error))
    }
}

fn add_failure(rejection: Rejection, failure: BoxError, unfinished: u32) -> Rejection {
    rejection.with_source(match unfinished {
        0 => Arc::from(failure),
        _ => earlier_failure(&*failure),
    })
}

/// The closures of one call, and the newest results of its attempts.
struct Call<F, P, Fut, T, E> {
    function: F,
    is_transient: P,
    final_result: Option<Result<T, E>>,
    failure: Option<E>,
    /// Counts the [`Failed`] markers that still exist: each holds a clone.
    markers: Option<Arc<()>>,
    /// The text of an earlier attempt's error, which was dropped before the retry.
    earlier_error: Option<Arc<dyn StdError + Send + Sync>>,
    /// The number of attempts that are still running or were cancelled.
    unfinished: u32,
    attempt: PhantomData<fn() -> Fut>,
}

trait Start {
    fn start(&self) -> BoxFuture<'_, Failed>;
}

impl<F, P, Fut, T, E> Start for Lock<Call<F, P, Fut, T, E>>
where
    P: Fn(&E) -> bool + Send,
    F: FnMut() -> Fut + Send,
    Fut: Future<Output = Result<T, E>> + Send,
    T: Send,
    E: fmt::Debug + Into<BoxError> + Send,
{
    fn start(&self) -> BoxFuture<'_, Failed> {
        let mut call = self.lock();
        // Drop the last error, because it may hold a connection that this attempt needs. Keep it
        // while its marker exists, because a hedge may still return it.
        let is_still_needed = call.markers.as_ref().map(Arc::strong_count) > Some(1);
        if let Some(failure) = call.failure.take_if(|_| !is_still_needed) {
            call.earlier_error = Some(earlier_failure(&*failure.into()));
        }
        call.unfinished = call.unfinished.saturating_add(1);
        let attempt = (call.function)();
        Box::pin(Running {
            attempt,
            call: self,
        })
    }
}

/// One attempt. An async block would hold the attempt's future twice.
#[pin_project]
struct Running<'a, C, Fut> {
    #[pin]
    attempt: Fut,
    call: &'a Lock<C>,
}

impl<F, P, Fut, T, E> Future for Running<'_, Call<F, P, Fut, T, E>, Fut>
where
    P: Fn(&E) -> bool,
    Fut: Future<Output = Result<T, E>>,
    E: fmt::Debug,
{
    type Output = Result<Finished, Failed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = ready!(this.attempt.poll(cx));
        let mut call = this.call.lock();
        call.unfinished = call.unfinished.saturating_sub(1);
        Poll::Ready(match result {
            Err(error) if (call.is_transient)(&error) => {
                // `Display` leaves out the sources, and `{:?}` makes anyhow resolve a backtrace.
                let text = format!("{error:#?}");
                call.failure = Some(error);
                let marker = Arc::clone(call.markers.get_or_insert_default());
                Err(Failed::new(text, marker))
            }
            final_result => {
                call.final_result = Some(final_result);
                Ok(Finished)
            }
        })
    }
}
