//! The response future: one call from the queue to its response.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use pin_project::pin_project;
use tower::Service;

use crate::context::{Deadline, enter_deadline};
use crate::error::{Executed, Kind, Rejection, StackError};
use crate::telemetry::End;
use crate::time::{self, Timer};
use crate::transport;

use super::policy::Reply;
use super::reservation::Reservation;
use super::{CountTokens, Dimension, ReadQuota};

/// The response future of a [`Quota`](super::Quota).
///
/// # Cancel safety
/// Can be dropped at any time. A call that was not sent costs nothing. A call that was sent costs
/// its estimate.
#[pin_project]
pub struct ResponseFuture<S: Service<Req>, Req, U, R> {
    #[pin]
    pub(super) state: State<S, Req>,
    pub(super) usage: U,
    pub(super) reports: R,
}

/// An `Option` is empty only during a state change, and after the end.
#[pin_project(project = StateProjection)]
pub(super) enum State<S: Service<Req>, Req> {
    Waiting(Option<Box<WaitingCall<S, Req>>>),
    Running(#[pin] S::Future, Reservation),
    Ended(Option<S::Error>),
}

/// A call that has not reached the inner service.
pub(super) struct WaitingCall<S, Req> {
    inner: S,
    request: Req,
    deadline: Deadline,
    awaits: Awaits,
    /// Ends the wait for the inner service at the deadline.
    timer: Option<Pin<Box<Timer>>>,
}

/// The next thing that a waiting call needs.
pub(super) enum Awaits {
    Turn(Pin<Box<dyn Future<Output = Result<Reservation, Rejection>> + Send + Sync>>),
    Service(Reservation),
}

impl<S: Service<Req>, Req> State<S, Req> {
    pub(super) fn waiting(inner: S, request: Req, deadline: Deadline, awaits: Awaits) -> Self {
        Self::Waiting(Some(Box::new(WaitingCall {
            inner,
            request,
            deadline,
            awaits,
            timer: None,
        })))
    }
}

impl<S, Req, U, R> Future for ResponseFuture<S, Req, U, R>
where
    S: Service<Req>,
    S::Error: StackError + 'static,
    U: CountTokens<S::Response>,
    R: ReadQuota<S::Response>,
{
    type Output = Result<S::Response, S::Error>;

    #[expect(
        clippy::expect_used,
        reason = "a future is not polled after it was ready"
    )]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        const AFTER_READY: &str = "polled after ready";
        let mut this = self.project();
        let result = loop {
            match this.state.as_mut().project() {
                StateProjection::Waiting(slot) => {
                    if let Err(error) = ready!(slot.as_mut().expect(AFTER_READY).poll_ready(cx)) {
                        break Err(error);
                    }
                    let running = slot.take().expect(AFTER_READY).send();
                    this.state.set(running);
                }
                StateProjection::Running(inner, reservation) => {
                    let result = ready!(inner.poll(cx));
                    reservation.tally.answered(&result);
                    match &result {
                        Ok(response) => {
                            reservation.settle(|| read(response, this.usage, this.reports));
                        }
                        Err(error) => reservation.set_sent(may_have_run(error)),
                    }
                    break result;
                }
                StateProjection::Ended(error) => break Err(error.take().expect(AFTER_READY)),
            }
        };
        this.state.set(State::Ended(None));
        Poll::Ready(result)
    }
}

impl<S: Service<Req, Error: StackError>, Req> WaitingCall<S, Req> {
    /// Returns `Ready(Ok)` once the call has paid and the inner service is ready.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        let tally = loop {
            match &mut self.awaits {
                Awaits::Turn(turn) => {
                    self.awaits = Awaits::Service(ready!(turn.as_mut().poll(cx))?);
                }
                Awaits::Service(reservation) => break &mut reservation.tally,
            }
        };
        if !self.deadline.has_passed(time::now()) {
            if let Poll::Ready(ready) = self.inner.poll_ready(cx) {
                return Poll::Ready(ready.inspect_err(|_| tally.end(End::Error)));
            }
            let arm = || Box::pin(Timer::armed("quota", self.deadline.instant()));
            ready!(self.timer.get_or_insert_with(arm).as_mut().poll_fired(cx));
        }
        let rejection = tally.reject(Kind::DeadlineExceeded, Executed::No);
        Poll::Ready(Err(rejection.into()))
    }

    /// Calls the instance that was made ready.
    fn send(mut self) -> State<S, Req> {
        let Awaits::Service(mut reservation) = self.awaits else {
            unreachable!("a call is ready only after it has paid")
        };
        // The future may be polled outside the scope in which it was created.
        let _deadline = enter_deadline(self.deadline);
        reservation.set_sent(true);
        State::Running(self.inner.call(self.request), reservation)
    }
}

fn read<Res>(
    response: &Res,
    usage: &impl CountTokens<Res>,
    reports: &impl ReadQuota<Res>,
) -> Reply {
    let report = reports.read(response);
    let requests = report.allowance(Dimension::Requests);
    Reply {
        used: usage.count(response),
        name: requests.and_then(|_| reports.limit_name(response)),
        report,
    }
}

/// Returns false if the error proves that the request did not reach the service.
fn may_have_run(error: &(impl StackError + 'static)) -> bool {
    let of_client = || Some(transport::stack::of_error(error).failure()?.was_executed());
    let of_layer = error.rejection().map(Rejection::executed);
    of_layer.or_else(of_client) != Some(Executed::No)
}

impl<S: Service<Req>, Req, U, R> fmt::Debug for ResponseFuture<S, Req, U, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseFuture").finish_non_exhaustive()
    }
}
