//! The clients of all acceptors of one quorum.

use std::error::Error as StdError;
use std::fmt;
use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project::pin_project;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tower::{BoxError, Service};

use crate::coordination::AcceptorId;
use crate::telemetry::Counter;
use crate::value::Name;

use super::{Ask, LeaseRequest, LeaseResponse};

/// Why a call to an acceptor failed.
pub(super) type Cause = Arc<dyn StdError + Send + Sync>;

/// A background task that finishes the calls of an earlier attempt.
pub(super) type BackgroundCalls = JoinHandle<()>;

/// The clients of all acceptors, with at most one running call each.
pub(super) struct AcceptorClients<S: Service<LeaseRequest>> {
    resource: Name,
    errors: Counter,
    /// Boxed, because a running call must not move when its client moves to a background task.
    all: Vec<Pin<Box<AcceptorClient<S>>>>,
}

impl<S> AcceptorClients<S>
where
    S: Service<LeaseRequest, Response = LeaseResponse, Error: Into<BoxError>> + Clone,
{
    pub(super) fn new(resource: Name, errors: Counter, acceptors: Vec<(AcceptorId, S)>) -> Self {
        let client = |(id, service)| Box::pin(AcceptorClient::new(id, service));
        Self {
            resource,
            errors,
            all: acceptors.into_iter().map(client).collect(),
        }
    }

    /// Sends a request to every acceptor, and drops the running calls.
    pub(super) fn send_to_all(&mut self, ask: Ask) {
        self.send_where(ask, |_| true);
    }

    /// Sends a request to every acceptor without a running call. The others miss it.
    pub(super) fn send_to_idle(&mut self, ask: Ask) {
        for client in self.all.iter_mut().filter(|client| client.is_busy()) {
            *client.as_mut().project().missed = Some(ask);
        }
        self.send_where(ask, |client| !client.is_busy());
    }

    /// Sends the request that an acceptor has missed during its last call, if there is one.
    pub(super) fn send_missed(&mut self, id: AcceptorId) {
        let client = self.all.iter().find(|client| client.id == id);
        if let Some(ask) = client.and_then(|client| client.missed) {
            self.send_to_one(id, ask);
        }
    }

    /// Sends a request to one acceptor, unless a call to it is running.
    pub(super) fn send_to_one(&mut self, id: AcceptorId, ask: Ask) {
        self.send_where(ask, |client| client.id == id && !client.is_busy());
    }

    fn send_where(&mut self, ask: Ask, is_selected: impl Fn(&AcceptorClient<S>) -> bool) {
        for client in self.all.iter_mut().filter(|client| is_selected(client)) {
            let resource = self.resource.clone();
            client.as_mut().start_call(LeaseRequest { resource, ask });
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.all.iter().any(|client| client.is_busy())
    }

    /// Returns the next response from any acceptor. Pending while there is no call.
    pub(super) fn poll_response(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<(AcceptorId, Result<LeaseResponse, Cause>)> {
        for client in &mut self.all {
            if let Poll::Ready(response) = client.as_mut().poll_response(cx) {
                let id = client.id;
                // The response has the id of another acceptor, so the configured ids are wrong.
                // Ignore its content.
                let response = response.and_then(|response| {
                    if response.is_from(id) {
                        Ok(response)
                    } else {
                        Err(Arc::new(WrongAcceptor(id)) as Cause)
                    }
                });
                if response.is_err() {
                    self.errors.increment(1);
                }
                return Poll::Ready((id, response));
            }
        }
        Poll::Pending
    }

    /// Waits for the next response from any acceptor. See [`poll_response`](Self::poll_response).
    pub(super) async fn next_response(&mut self) -> (AcceptorId, Result<LeaseResponse, Cause>) {
        poll_fn(|cx| self.poll_response(cx)).await
    }
}

impl<S> AcceptorClients<S>
where
    S: Service<LeaseRequest, Response = LeaseResponse, Error: Into<BoxError>, Future: Send>
        + Clone
        + Send
        + 'static,
{
    /// Takes the responses that are ready now. Calls that still run continue in a background task
    /// for at most `limit`, and their responses are ignored.
    pub(super) async fn finish_in_background(
        &mut self,
        limit: Duration,
    ) -> Option<BackgroundCalls> {
        poll_fn(|cx| {
            while self.poll_response(cx).is_ready() {}
            Poll::Ready(())
        })
        .await;
        if !self.is_busy() {
            return None;
        }
        let mut background = Self {
            resource: self.resource.clone(),
            errors: self.errors.clone(),
            all: Vec::new(),
        };
        for client in self.all.iter_mut().filter(|client| client.is_busy()) {
            let idle = Box::pin(client.idle_clone());
            background.all.push(std::mem::replace(client, idle));
        }
        let finish = async move {
            while background.is_busy() {
                drop(background.next_response().await);
            }
        };
        let finish = async move { _ = timeout(limit, finish).await };
        let runtime = Handle::try_current().ok()?;
        Some(runtime.spawn(finish))
    }
}

/// Access to the clients during one attempt. Dropping it drops all running calls.
pub(super) struct ActiveCalls<'a, S>(pub(super) &'a mut AcceptorClients<S>)
where
    S: Service<LeaseRequest>;

impl<S: Service<LeaseRequest>> Deref for ActiveCalls<'_, S> {
    type Target = AcceptorClients<S>;

    fn deref(&self) -> &AcceptorClients<S> {
        self.0
    }
}

impl<S: Service<LeaseRequest>> DerefMut for ActiveCalls<'_, S> {
    fn deref_mut(&mut self) -> &mut AcceptorClients<S> {
        self.0
    }
}

impl<S: Service<LeaseRequest>> Drop for ActiveCalls<'_, S> {
    fn drop(&mut self) {
        for client in &mut self.0.all {
            client.as_mut().clear();
        }
    }
}

impl<S: Service<LeaseRequest>> fmt::Debug for AcceptorClients<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = self.all.iter().map(|client| client.id);
        f.debug_list().entries(ids).finish()
    }
}

/// The response has the id of another acceptor than the one that was called.
#[derive(Debug)]
struct WrongAcceptor(AcceptorId);

impl fmt::Display for WrongAcceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "acceptor {} was called, but another answered; check the id of each acceptor",
            self.0.0
        )
    }
}

impl StdError for WrongAcceptor {}

/// The client of one acceptor, with at most one running call. The call is stored in place, so that
/// a new call does not allocate here.
#[pin_project]
struct AcceptorClient<S: Service<LeaseRequest>> {
    id: AcceptorId,
    service: S,
    #[pin]
    call: Call<S, S::Future>,
    /// A request that was not sent, because the latest call was still running.
    missed: Option<Ask>,
}

#[pin_project(project = CallProjection)]
enum Call<S, F> {
    None,
    /// Waits for `poll_ready` of this clone of the service. Clones do not share readiness.
    Readying(S, Option<LeaseRequest>),
    Called(#[pin] F),
}

impl<S: Service<LeaseRequest>> AcceptorClient<S> {
    const fn is_busy(&self) -> bool {
        !matches!(self.call, Call::None)
    }

    fn clear(self: Pin<&mut Self>) {
        self.project().call.set(Call::None);
    }
}

impl<S> AcceptorClient<S>
where
    S: Service<LeaseRequest, Response = LeaseResponse, Error: Into<BoxError>> + Clone,
{
    const fn new(id: AcceptorId, service: S) -> Self {
        Self {
            id,
            service,
            call: Call::None,
            missed: None,
        }
    }

    /// Returns a client for the same acceptor without a running call.
    fn idle_clone(&self) -> Self {
        Self::new(self.id, self.service.clone())
    }

    /// Starts a call, and drops the running one.
    fn start_call(self: Pin<&mut Self>, request: LeaseRequest) {
        let mut this = self.project();
        let service = this.service.clone();
        this.call.set(Call::Readying(service, Some(request)));
        *this.missed = None;
    }

    /// Returns the response once. Pending while there is no call.
    fn poll_response(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<LeaseResponse, Cause>> {
        let mut this = self.project();
        let response = loop {
            match this.call.as_mut().project() {
                CallProjection::None => return Poll::Pending,
                CallProjection::Readying(service, request) => {
                    if let Err(error) = ready!(service.poll_ready(cx)) {
                        break Err(error);
                    }
                    let Some(request) = request.take() else {
                        // `call` has panicked before.
                        return Poll::Pending;
                    };
                    let future = service.call(request);
                    this.call.set(Call::Called(future));
                }
                CallProjection::Called(future) => break ready!(future.poll(cx)),
            }
        };
        this.call.set(Call::None);
        Poll::Ready(response.map_err(|error| Arc::from(error.into())))
    }
}
