//! The acceptor as a tower service.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::sync::Mutex;
use tower::Service;

use crate::coordination::protocol::Acceptor;
use crate::coordination::{AcceptorId, Clock, Timing, TokenStore};
use crate::telemetry::Labels;
use crate::value::Name;

use super::shared::{AcceptorState, ResponseResult, Shared, Waiters, wait};
use super::{AcceptorError, Ask, LeaseRequest, LeaseResponse};

/// A service that grants the lease of one resource.
///
/// It handles one message at a time, and responds to most of them at once. The first message of a
/// new term waits until the store has saved the token. The write runs on a thread for blocking
/// work, and other messages wait for it.
///
/// Without a tokio runtime, the write blocks the calling thread, and a request to
/// [wait](super::Ask::Wait) gets [`Silence`](LeaseResponse::Silence) at once.
///
/// The service does not limit the number of messages, or how long they take. If untrusted clients
/// can reach it, put a bulkhead and a timeout around it.
///
/// At most 256 requests can wait for the release of the lease. Any further one gets `Silence` at
/// once.
///
/// If the store fails or panics, the acceptor stops permanently and returns
/// [`AcceptorError::Failed`], because the content of the disk is unknown. It logs a warning with
/// the store's error. Open the store again and create a new acceptor with it.
///
/// Clones share one acceptor. The service is always ready.
#[derive(Clone, Debug)]
pub struct AcceptorService {
    id: AcceptorId,
    shared: Arc<Shared>,
}

impl AcceptorService {
    /// Creates an acceptor from the record in `store`, for the first start or after a crash. It
    /// does not respond for [`Timing::quarantine`], because a lease that it granted before may
    /// still be held.
    ///
    /// All members must use the same `timing`. The `id` belongs to this acceptor alone, for as long
    /// as its store exists.
    pub fn new(
        resource: impl Into<Name>,
        id: AcceptorId,
        timing: Timing,
        store: impl TokenStore,
        clock: impl Clock,
    ) -> Self {
        let durable = store.load();
        let acceptor = Acceptor::new(id, &timing, durable, clock.now());
        Self::from_parts(resource.into(), acceptor, Arc::new(store), Arc::new(clock))
    }

    /// Creates an acceptor without quarantine. Use this only if every node that requests the lease
    /// runs in the same process: a crash of the acceptor then ends every holder too. Anywhere else,
    /// two nodes may hold the lease at once.
    pub fn embedded(
        resource: impl Into<Name>,
        id: AcceptorId,
        timing: Timing,
        store: impl TokenStore,
        clock: impl Clock,
    ) -> Self {
        let acceptor = Acceptor::embedded(id, &timing, store.load());
        Self::from_parts(resource.into(), acceptor, Arc::new(store), Arc::new(clock))
    }

    fn from_parts(
        resource: Name,
        acceptor: Acceptor,
        store: Arc<dyn TokenStore>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let labels = Labels::new("acceptor", resource.clone());
        let id = acceptor.id();
        let state = AcceptorState {
            acceptor,
            failure: None,
        };
        let shared = Shared {
            resource,
            state: Arc::new(Mutex::new(state)),
            store,
            clock,
            waiters: Waiters::new(&labels),
            labels,
        };
        Self {
            id,
            shared: Arc::new(shared),
        }
    }

    /// The id of this acceptor.
    pub const fn id(&self) -> AcceptorId {
        self.id
    }
}

impl Service<LeaseRequest> for AcceptorService {
    type Response = LeaseResponse;
    type Error = AcceptorError;
    type Future = AcceptorFuture;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), AcceptorError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: LeaseRequest) -> AcceptorFuture {
        AcceptorFuture::new(Arc::clone(&self.shared), request)
    }
}

/// The response future of an [`AcceptorService`].
///
/// A message that needs no write is handled at the first poll, without an allocation. The future
/// allocates if it has to wait for the disk, for another request or for the release of the lease.
///
/// # Cancel safety
/// The future can be dropped at any time. If the write of a new term has begun, it is completed. If
/// it has not begun, the term is not granted.
pub struct AcceptorFuture {
    state: State,
}

/// Boxed: rarely used, and it would enlarge every response future.
type BoxFuture = Pin<Box<dyn Future<Output = ResponseResult> + Send>>;

enum State {
    New(Arc<Shared>, LeaseRequest),
    Waiting(BoxFuture),
    Done,
}

impl AcceptorFuture {
    const fn new(shared: Arc<Shared>, request: LeaseRequest) -> Self {
        Self {
            state: State::New(shared, request),
        }
    }
}

impl Future for AcceptorFuture {
    type Output = ResponseResult;

    #[expect(
        clippy::panic,
        reason = "polling a completed future is a bug in the caller"
    )]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<ResponseResult> {
        // Taken out of `self`, so that a future that panicked is not polled again.
        let mut future: BoxFuture = match std::mem::replace(&mut self.state, State::Done) {
            State::New(shared, request) => {
                if *request.resource != *shared.resource {
                    let serves = shared.resource.clone();
                    return Poll::Ready(Err(AcceptorError::Resource { serves }));
                }
                match request.ask {
                    Ask::Message(message) => match shared.try_handle(message) {
                        Some(response) => return Poll::Ready(response),
                        None => Box::pin(shared.handle_in_order(message)),
                    },
                    Ask::Wait { within } => Box::pin(wait(shared, within)),
                }
            }
            State::Waiting(future) => future,
            State::Done => panic!("`AcceptorFuture` was polled after it completed"),
        };
        if let Poll::Ready(response) = future.as_mut().poll(cx) {
            return Poll::Ready(response);
        }
        self.state = State::Waiting(future);
        Poll::Pending
    }
}

impl fmt::Debug for AcceptorFuture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcceptorFuture").finish_non_exhaustive()
    }
}
