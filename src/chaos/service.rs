//! Injects the fault of one call.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project::pin_project;
use tower::Service;

use crate::context::Substitutes;
use crate::error::{Executed, Kind, StackError};
use crate::sync::ShardedRef;
use crate::telemetry::CallGuard;
use crate::time::{self, Instant, Timer};
use crate::value::Ratio;

use super::ChaosLayer;
use super::layer::Shared;
use super::policy::Fault;

/// A call that is held back checks this often whether the faults were stopped.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Injects faults into a share of the calls; created by [`ChaosLayer`].
#[derive(Clone, Debug)]
pub struct Chaos<S, M = (), P = ()> /* needs S: Clone, S::Error: StackError (add error::layer() innermost) */
{
    pub(super) inner: S,
    pub(super) layer: ChaosLayer<M, P>,
}

impl<S, M, P> Chaos<S, M, P> {
    crate::layer::accessors!();
}

/// Makes the response of the fault `respond`.
#[diagnostic::on_unimplemented(
    message = "the function of `with_response` must return `{Res}`, as the transport does"
)]
pub trait MakeResponse<Res> {
    fn make(&self) -> Option<Res>;
}

impl<Res> MakeResponse<Res> for () {
    fn make(&self) -> Option<Res> {
        None
    }
}

impl<Res, F: Fn() -> Res> MakeResponse<Res> for F {
    fn make(&self) -> Option<Res> {
        Some(self())
    }
}

/// Selects the requests that can get a fault.
#[diagnostic::on_unimplemented(message = "the function of `only` must be a `Fn(&{Req}) -> bool`")]
pub trait Select<Req> {
    fn selects(&self, request: &Req) -> bool;
}

impl<Req> Select<Req> for () {
    fn selects(&self, _: &Req) -> bool {
        true
    }
}

impl<Req, F: Fn(&Req) -> bool> Select<Req> for F {
    fn selects(&self, request: &Req) -> bool {
        self(request)
    }
}

impl<S, Req, M, P> Service<Req> for Chaos<S, M, P>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    M: MakeResponse<S::Response>,
    P: Select<Req>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Req) -> Self::Future {
        let layer = &self.layer;
        let call_guard = CallGuard::start(layer.shared.hold());
        let chosen = layer.shared.choose_fault(|| layer.only.selects(&request));
        let injection = chosen.map(|(fault, delay)| {
            let response = (fault == Fault::Respond).then(|| layer.response.make());
            Box::pin(Injection {
                fault,
                delay,
                result: response.flatten().map(Ok),
                since: None,
                timer: Timer::unarmed(),
            })
        });
        let inner = if let Some((Fault::Fail | Fault::Hang | Fault::Respond, _)) = chosen {
            // Releases the capacity that `poll_ready` has reserved.
            self.inner = self.inner.clone();
            None
        } else {
            Some(self.inner.call(request))
        };
        ResponseFuture {
            inner,
            injection,
            call_guard,
        }
    }
}

/// The response future of a [`Chaos`].
///
/// # Cancel safety
/// Can be dropped at any time. The call then counts as cancelled.
#[pin_project]
pub struct ResponseFuture<F: Future> {
    /// `None` if the service is not called, and once it has responded to a call with a fault.
    #[pin]
    inner: Option<F>,
    /// Boxed: most calls have no fault, and it would enlarge every future.
    injection: Option<Pin<Box<Injection<F::Output>>>>,
    call_guard: CallGuard<Shared, ShardedRef<Shared>>,
}

#[pin_project]
struct Injection<T> {
    fault: Fault,
    delay: Duration,
    /// The result of the service, or the user's own response.
    result: Option<T>,
    /// The start of a delay or a hang.
    since: Option<Instant>,
    #[pin]
    timer: Timer,
}

impl<T> Injection<T> {
    /// Returns `Ready` once a delay has passed, or the fault has ended.
    fn poll_delay(self: Pin<&mut Self>, shared: &Shared, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        let until = match this.fault {
            Fault::Delay => time::after(*this.since.get_or_insert_with(time::now), *this.delay),
            Fault::Hang => None,
            Fault::Fail | Fault::LoseResponse | Fault::Respond => return Poll::Ready(()),
        };
        loop {
            let (experiment, now) = (shared.experiment.get(), time::now());
            let is_removed = this.fault.share(&experiment.config) == Ratio::ZERO;
            if is_removed || !experiment.is_running(now) || until.is_some_and(|until| until <= now)
            {
                return Poll::Ready(());
            }
            let check = time::sooner(experiment.ends, time::after(now, CHECK_EVERY));
            this.timer.as_mut().arm(time::sooner(until, check));
            ready!(this.timer.as_mut().poll_fired(cx));
        }
    }
}

impl<F, T, E> Future for ResponseFuture<F>
where
    F: Future<Output = Result<T, E>>,
    E: StackError,
{
    type Output = Result<T, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        if let Some(inner) = this.inner.as_mut().as_pin_mut() {
            let result = ready!(inner.poll(cx));
            let Some(injection) = this.injection else {
                this.call_guard.record_result(&result);
                return Poll::Ready(result);
            };
            *injection.as_mut().project().result = Some(result);
            this.inner.set(None);
        }
        let Some(injection) = this.injection else {
            unreachable!("a call without a fault has an inner future")
        };
        ready!(injection.as_mut().poll_delay(this.call_guard, cx));
        let injection = injection.as_mut().project();
        let rejection = match (injection.result.take(), *injection.fault) {
            (Some(Ok(_)), Fault::LoseResponse) => {
                let lost = this.call_guard.reject(Kind::Injected, Executed::Unknown);
                lost.message(&"the response was lost by an injected fault")
            }
            (Some(result), fault) => {
                if fault == Fault::Respond {
                    Substitutes::report_injected();
                }
                this.call_guard.record_result(&result);
                return Poll::Ready(result);
            }
            (None, _) => this.call_guard.reject(Kind::Injected, Executed::No),
        };
        Poll::Ready(Err(rejection.into()))
    }
}

impl<F: Future> fmt::Debug for ResponseFuture<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseFuture").finish_non_exhaustive()
    }
}
