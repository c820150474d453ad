//! Acceptors, and links, clocks and stores with faults.

use std::error::Error as StdError;
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use mainstay::coordination::protocol::{Accept, Ask, Ballot, Message, Prepare, Release, Reply};
use mainstay::coordination::{
    AcceptorId, AcceptorService, EphemeralTokenStore, Incarnation, LeaseRequest, LeaseResponse,
    NodeId, Owner, QuorumConfig, QuorumLease, StoreError, Timing, TimingConfig, TokenRecord,
    TokenStore, TokioClock,
};
use test_support::MS;
use tokio::time::sleep;
use tower::{Service, ServiceExt};

use crate::fixtures::token;

pub(crate) const TTL: Duration = Duration::from_secs(1);
pub(crate) const MARGIN: Duration = Duration::from_millis(100);
pub(crate) const RESOURCE: &str = "ledger";

pub(crate) fn timing() -> Timing {
    Timing::new(TimingConfig::default().ttl(TTL).margin(MARGIN)).unwrap()
}

pub(crate) fn store() -> EphemeralTokenStore {
    EphemeralTokenStore::new(RESOURCE)
}

pub(crate) fn acceptor(id: u32) -> AcceptorService {
    acceptor_with(id, store())
}

pub(crate) fn acceptor_with(id: u32, store: impl TokenStore) -> AcceptorService {
    AcceptorService::embedded(RESOURCE, AcceptorId(id), timing(), store, TokioClock::new())
}

pub(crate) fn config() -> QuorumConfig {
    QuorumConfig::new(timing()).clock(TokioClock::new())
}

pub(crate) fn ballot(counter: u64, node: u32) -> Ballot {
    let owner = Owner {
        node: NodeId(node),
        incarnation: Incarnation(node.into()),
    };
    Ballot { counter, owner }
}

pub(crate) fn ask(message: Message) -> LeaseRequest {
    LeaseRequest {
        resource: RESOURCE.into(),
        ask: Ask::Message(message),
    }
}

pub(crate) fn prepare(ballot: Ballot) -> LeaseRequest {
    ask(Message::Prepare(Prepare { ballot }))
}

pub(crate) fn accept(ballot: Ballot, number: u64) -> LeaseRequest {
    ask(Message::Accept(Accept {
        ballot,
        token: token(number),
        ttl: TTL,
    }))
}

pub(crate) fn release(ballot: Ballot) -> LeaseRequest {
    ask(Message::Release(Release { ballot }))
}

pub(crate) fn wait(within: Duration) -> LeaseRequest {
    LeaseRequest {
        resource: RESOURCE.into(),
        ask: Ask::Wait { within },
    }
}

pub(crate) fn is_accepted(response: LeaseResponse) -> bool {
    matches!(response, LeaseResponse::Reply(Reply::Accepted(_)))
}

/// Gets a lease for `node` from `acceptor`. The first attempt must succeed.
pub(crate) async fn granted(acceptor: &AcceptorService, node: u32, number: u64) -> Ballot {
    let ballot = ballot(number, node);
    let request = accept(ballot, number);
    assert!(is_accepted(
        acceptor.clone().oneshot(request).await.unwrap()
    ));
    ballot
}

/// The behaviour of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Works,
    /// The request never arrives, and the call never ends.
    Hangs,
    /// The request does not arrive, and the call fails.
    Fails,
    /// Like `Fails`, with another error.
    Denies,
    /// The request arrives. The response is lost, and the call fails.
    LosesReply,
    /// The request arrives. The response is lost, and the call never ends.
    LosesReplySilently,
    Panics,
    NeverReady,
    /// Requests arrive, except wait requests, which get the response that no lease is held.
    RespondsFree,
    /// Every request gets the response of an acceptor that has just restarted.
    Abstains,
}

/// A link to one acceptor. Clones share their state.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) acceptor: AcceptorService,
    state: Arc<Mutex<State>>,
    is_ready: bool,
}

struct State {
    behaviour: Behaviour,
    delay: Duration,
    seen: Vec<Ask>,
    active: usize,
    max_active: usize,
}

impl Link {
    pub(crate) fn new(acceptor: AcceptorService) -> Self {
        let state = State {
            behaviour: Behaviour::Works,
            delay: Duration::ZERO,
            seen: Vec::new(),
            active: 0,
            max_active: 0,
        };
        Self {
            acceptor,
            state: Arc::new(Mutex::new(state)),
            is_ready: false,
        }
    }

    /// Creates another link to the same acceptor.
    pub(crate) fn another(&self) -> Self {
        Self::new(self.acceptor.clone())
    }

    pub(crate) fn set(&self, behaviour: Behaviour) {
        self.state.lock().unwrap().behaviour = behaviour;
    }

    /// Sets the delay of each message, in both directions.
    pub(crate) fn delay(&self, delay: Duration) {
        self.state.lock().unwrap().delay = delay;
    }

    pub(crate) fn seen(&self) -> Vec<Ask> {
        self.state.lock().unwrap().seen.clone()
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().unwrap().seen.len()
    }

    /// Returns the highest number of concurrent calls so far.
    pub(crate) fn max_active(&self) -> usize {
        self.state.lock().unwrap().max_active
    }

    pub(crate) fn active(&self) -> usize {
        self.state.lock().unwrap().active
    }
}

#[derive(Debug)]
pub(crate) struct Broken;

impl std::fmt::Display for Broken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the link is broken")
    }
}

impl StdError for Broken {}

pub(crate) type TransportError = Box<dyn StdError + Send + Sync>;

impl Service<LeaseRequest> for Link {
    type Response = LeaseResponse;
    type Error = TransportError;
    type Future = Pin<Box<dyn Future<Output = Result<LeaseResponse, TransportError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), TransportError>> {
        if self.state.lock().unwrap().behaviour == Behaviour::NeverReady {
            // Keep the waker, as a service does that could still wake the task.
            std::mem::forget(cx.waker().clone());
            return Poll::Pending;
        }
        self.is_ready = true;
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: LeaseRequest) -> Self::Future {
        assert!(
            std::mem::take(&mut self.is_ready),
            "called without being made ready"
        );
        let (behaviour, delay) = {
            let state = self.state.lock().unwrap();
            (state.behaviour, state.delay)
        };
        let mut acceptor = self.acceptor.clone();
        let call = ActiveCall::new(self, request.ask);
        Box::pin(async move {
            let _call = call;
            if delay > Duration::ZERO {
                sleep(delay).await;
            }
            match behaviour {
                Behaviour::RespondsFree if matches!(request.ask, Ask::Wait { .. }) => {
                    return Ok(LeaseResponse::Free { promised: None });
                }
                Behaviour::Works
                | Behaviour::LosesReply
                | Behaviour::LosesReplySilently
                | Behaviour::RespondsFree => {}
                Behaviour::Hangs | Behaviour::NeverReady => pending().await,
                Behaviour::Abstains => return Ok(LeaseResponse::Silence),
                Behaviour::Fails => return Err(Broken.into()),
                Behaviour::Denies => return Err("access denied".into()),
                Behaviour::Panics => panic!("the link panics on demand"),
            }
            let response = acceptor.ready().await?.call(request).await?;
            if delay > Duration::ZERO {
                sleep(delay).await;
            }
            match behaviour {
                Behaviour::LosesReply => Err(Broken.into()),
                Behaviour::LosesReplySilently => pending().await,
                _ => Ok(response),
            }
        })
    }
}

/// Counts a call as active until it is dropped.
struct ActiveCall(Arc<Mutex<State>>);

impl ActiveCall {
    fn new(link: &Link, ask: Ask) -> Self {
        let mut state = link.state.lock().unwrap();
        state.seen.push(ask);
        state.active += 1;
        state.max_active = state.max_active.max(state.active);
        Self(Arc::clone(&link.state))
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        self.0.lock().unwrap().active -= 1;
    }
}

/// The behaviour of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disk {
    Keeps,
    Fails,
    Panics,
    Blocks,
}

/// A store that fails on demand. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct FaultyStore {
    inner: Arc<EphemeralTokenStore>,
    disk: Arc<(Mutex<(Disk, usize)>, Condvar)>,
}

impl FaultyStore {
    pub(crate) fn new(disk: Disk) -> Self {
        Self {
            inner: Arc::new(store()),
            disk: Arc::new((Mutex::new((disk, 0)), Condvar::new())),
        }
    }

    pub(crate) fn set(&self, disk: Disk) {
        self.disk.0.lock().unwrap().0 = disk;
        self.disk.1.notify_all();
    }

    /// Blocks until a thread has called `record`.
    pub(crate) fn wait_for_write(&self) {
        let (state, changed) = &*self.disk;
        let entered = changed.wait_while(state.lock().unwrap(), |(_, entered)| *entered == 0);
        drop(entered);
    }
}

impl TokenStore for FaultyStore {
    fn load(&self) -> Option<TokenRecord> {
        self.inner.load()
    }

    fn record(&self, record: TokenRecord) -> Result<(), StoreError> {
        let (state, changed) = &*self.disk;
        let disk = {
            let mut state = state.lock().unwrap();
            state.1 += 1;
            changed.notify_all();
            let state = changed.wait_while(state, |(disk, _)| *disk == Disk::Blocks);
            state.unwrap().0
        };
        match disk {
            Disk::Fails => Err(StoreError::Failed),
            Disk::Panics => panic!("the store panics on demand"),
            Disk::Keeps | Disk::Blocks => self.inner.record(record),
        }
    }
}

/// Acceptors with ids from 1. Each node has its own links to them.
pub(crate) struct Net {
    pub(crate) acceptors: Vec<AcceptorService>,
}

impl Net {
    pub(crate) fn new(count: u32) -> Self {
        Self {
            acceptors: (1..=count).map(acceptor).collect(),
        }
    }

    pub(crate) fn node(&self, node: u32) -> (QuorumLease<Link>, Vec<Link>) {
        self.node_with(node, config())
    }

    pub(crate) fn node_with(
        &self,
        node: u32,
        config: QuorumConfig,
    ) -> (QuorumLease<Link>, Vec<Link>) {
        let links: Vec<_> = self.acceptors.iter().cloned().map(Link::new).collect();
        (lease(node, &links, config), links)
    }
}

pub(crate) fn lease(node: u32, links: &[Link], config: QuorumConfig) -> QuorumLease<Link> {
    let pairs = links.iter().map(|link| (link.acceptor.id(), link.clone()));
    QuorumLease::new(RESOURCE, NodeId(node), pairs, config).unwrap()
}

/// Waits until all writes are complete, because the paused clock does not advance before. The last
/// acceptor may still write after a majority has responded.
pub(crate) async fn settle() {
    sleep(MS).await;
}
