//! The service that forwards calls while this node leads.

use std::sync::Arc;
use std::task::{Context, Poll};

use tower::Service;

use crate::context::Carrier;
use crate::coordination::FencingToken;
use crate::error::{Executed, Kind, StackError};
use crate::layer::{CallIfReady, call_if_ready};
use crate::telemetry::{CallGuard, End};

use super::LeaderFuture;
use super::future::Call;
use super::layer::{Shared, reject};

/// Forwards calls while this node leads. Created by [`LeaderLayer`](super::LeaderLayer).
///
/// Between calls, the service and its clones hold neither a term nor capacity of the inner service.
#[derive(Clone, Debug)]
pub struct LeaderOnly<S> /* needs S::Error: StackError (add error::layer() innermost), S: Clone, Request: Carrier */
{
    inner: S,
    shared: Arc<Shared>,
}

impl<S> LeaderOnly<S> {
    pub(super) const fn new(inner: S, shared: Arc<Shared>) -> Self {
        Self { inner, shared }
    }

    crate::layer::accessors!();
}

impl<S, Req> Service<Req> for LeaderOnly<S>
where
    S: Service<Req> + Clone,
    S::Error: StackError,
    Req: Carrier,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = LeaderFuture<S, Req>;

    /// Always ready, so that a follower rejects at once even if the inner service is busy. `call`
    /// polls the inner service for readiness, under the term.
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Req) -> Self::Future {
        let mut call_guard = CallGuard::new(&self.shared);
        if !self.shared.switch.is_on() {
            // Remove a token that the client sent. A handler may forward it to the resource, which
            // would trust it.
            request.remove(FencingToken::FIELD);
            return match self.call_inner(request) {
                Ok(call) => LeaderFuture::unbound(call, call_guard),
                Err(error) => Self::failed(error, &mut call_guard),
            };
        }
        let Some(term) = self.shared.leadership.term() else {
            return Self::rejected(&mut call_guard);
        };
        // Register the call before checking the term. From here on, a resigning leader waits for
        // it.
        let work = term.begin_work();
        let left = term.remaining();
        if !self.shared.may_start(left) {
            self.shared.log_short_term(left);
            return Self::rejected(&mut call_guard);
        }
        // Replaces any value that the client sent.
        term.token().write(&mut request);
        request.attach(term.token());
        request.attach(term);
        match self.call_inner(request) {
            Ok(call) => LeaderFuture::running(work.run(call), call_guard),
            Err(error) => Self::failed(error, &mut call_guard),
        }
    }
}

impl<S: Clone> LeaderOnly<S> {
    fn rejected<Req>(call_guard: &mut CallGuard<Shared>) -> LeaderFuture<S, Req>
    where
        S: Service<Req>,
        S::Error: StackError,
    {
        let rejection = reject(call_guard, Kind::NotLeader, Executed::No);
        LeaderFuture::ended(rejection.into())
    }

    /// Returns the error of an inner service that could not become ready.
    fn failed<Req>(error: S::Error, call_guard: &mut CallGuard<Shared>) -> LeaderFuture<S, Req>
    where
        S: Service<Req>,
    {
        call_guard.end(End::Error);
        LeaderFuture::ended(error)
    }

    /// Calls the inner service if it is ready now. Otherwise the returned future waits until it is
    /// ready.
    fn call_inner<Req>(&mut self, request: Req) -> Result<Call<S, Req>, S::Error>
    where
        S: Service<Req>,
    {
        match call_if_ready(&mut self.inner, request) {
            CallIfReady::Called(inner) => Ok(Call::Running(inner)),
            CallIfReady::Failed(error) => Err(error),
            CallIfReady::NotReady(inner, request) => Ok(Call::waiting(inner, request)),
        }
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests {
    use std::future::{Ready, ready};

    use futures::FutureExt as _;
    use tower::Layer as _;

    use super::*;
    use crate::context::Field;
    use crate::coordination::{
        FencingToken, LeaderConfig, LeaderLayer, ManualClock, ManualSeat, Seat as _, Timing,
        TimingConfig,
    };
    use crate::error::Error;

    struct EmptyRequest;

    impl Carrier for EmptyRequest {
        fn get_all(&self, _: Field) -> impl Iterator<Item = &[u8]> {
            std::iter::empty()
        }

        fn set(&mut self, _: Field, _: &[u8]) {}

        fn remove(&mut self, _: Field) {}
    }

    /// An inner service that asserts that a resigning leader would wait for the call.
    #[derive(Clone)]
    struct AssertsWork(ManualSeat);

    impl AssertsWork {
        fn assert_work(&self) {
            let term = self.0.term().unwrap();
            assert_eq!(
                term.wait_for_work_to_end().now_or_never(),
                None,
                "the call is not registered as work of the term"
            );
        }
    }

    impl Service<EmptyRequest> for AssertsWork {
        type Response = ();
        type Error = Error<()>;
        type Future = Ready<Result<(), Error<()>>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error<()>>> {
            self.assert_work();
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: EmptyRequest) -> Self::Future {
            self.assert_work();
            ready(Ok(()))
        }
    }

    #[test]
    fn call_is_registered_before_inner_service_is_polled() {
        let timing = Timing::new(TimingConfig::default()).unwrap();
        let seat = ManualSeat::new(timing, ManualClock::default());
        let term = seat.lead(FencingToken::FIRST);
        let layer = LeaderLayer::new("orders", seat.clone(), LeaderConfig::default()).unwrap();
        let response = layer.layer(AssertsWork(seat)).call(EmptyRequest);
        response.now_or_never().unwrap().unwrap();
        assert_eq!(term.wait_for_work_to_end().now_or_never(), Some(()));
    }
}
