//! A quorum whose nodes all run in this process, and can be disconnected.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tower::{BoxError, Service};

use crate::coordination::{
    AcceptorId, AcceptorService, EphemeralTokenStore, LeaseRequest, LeaseResponse, NodeId,
    QuorumConfig, QuorumLease, Timing, TimingConfig, TokioClock,
};
use crate::error::ConfigError;
use crate::sync::Toggle;
use crate::value::Name;

use super::constructors::require_runtime;
use super::{ElectionConfig, LeaderElection};

/// The largest odd number of acceptors that a lease supports.
const MAX_NODES: usize = 63;

/// One node of a quorum that runs entirely in this process. Use it to test what your code does
/// when it loses its lock.
///
/// Each node has an election and a vote, with the [default timings](TimingConfig) of
/// [`among`](LeaderElection::among). Tokens start at 1 in each quorum. For other timings, wire the
/// nodes [by hand](QuorumLease#other-timings).
///
/// The nodes follow tokio's clock, so a test can pause it. Then pass the time with `sleep`: a large
/// step of `advance` skips the renewals, and ends the term.
///
/// ```
/// use mainstay::coordination::LocalNode;
/// use std::future::pending;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let [first, second, _third] = LocalNode::quorum("invoices")?;
/// let guard = first.election().campaign().await?;
///
/// first.disconnect(); // it cannot renew its lease without a majority
/// assert!(guard.run(pending::<()>()).await.is_err());
///
/// let next = second.election().campaign().await?;
/// assert!(next.token() > guard.token());
/// # Ok(())
/// # }
/// ```
///
/// A node that is dropped keeps voting. Clones are the same node.
#[derive(Clone, Debug)]
pub struct LocalNode {
    election: LeaderElection,
    voter: Voter,
}

impl LocalNode {
    /// Creates `N` connected nodes that compete for one lock. Each call creates a separate lock,
    /// also for the same name.
    ///
    /// # Errors
    /// If `N` is not an odd number from 1 to 63, or if it is called outside of a tokio runtime.
    pub fn quorum<const N: usize>(name: impl Into<Name>) -> Result<[Self; N], ConfigError> {
        if N.is_multiple_of(2) || N > MAX_NODES {
            return Err(ConfigError::new("nodes", N, "an odd number from 1 to 63"));
        }
        require_runtime()?;
        let name = name.into();
        let timing = Timing::new(TimingConfig::default())?;
        let clock = TokioClock::new();
        let voters: Vec<Voter> = (1..)
            .take(N)
            .map(|id| Voter::new(&name, AcceptorId(id), timing, clock))
            .collect();
        let node = |voter: &Voter| {
            let links = voters.iter().map(|to| {
                let (id, from, to) = (to.acceptor.id(), voter.clone(), to.clone());
                (id, VoterLink { from, to })
            });
            let id = NodeId(voter.acceptor.id().0);
            let config = QuorumConfig::new(timing).clock(clock);
            let lease = QuorumLease::new(name.clone(), id, links, config)?;
            Ok(Self {
                election: LeaderElection::new(name.clone(), lease, ElectionConfig::default())?,
                voter: voter.clone(),
            })
        };
        let nodes: Vec<Self> = voters.iter().map(node).collect::<Result<_, _>>()?;
        let nodes = nodes.try_into();
        Ok(nodes.unwrap_or_else(|_| unreachable!("there is a node for each voter")))
    }

    /// Returns the id by which a [follower](super::Leadership::Follower) names this node. The ids
    /// count from 1.
    pub const fn id(&self) -> NodeId {
        NodeId(self.voter.acceptor.id().0)
    }

    /// Returns this node's election. It does not campaign until you call one of its methods.
    pub const fn election(&self) -> &LeaderElection {
        &self.election
    }

    /// Cuts this node off from all other nodes, in both directions. It keeps running.
    ///
    /// A leader that is left without a majority loses its term within the ttl. The others can lead
    /// only after its lease has expired, and their tries return `None` until then.
    pub fn disconnect(&self) {
        self.voter.is_connected.turn(false);
    }

    /// Undoes [`disconnect`](Self::disconnect). Wait a second before you disconnect another node,
    /// or the leader can lose its term although a majority is connected.
    pub fn reconnect(&self) {
        self.voter.is_connected.turn(true);
    }
}

/// A node's acceptor, and the state of its link to the other nodes.
#[derive(Clone, Debug)]
struct Voter {
    acceptor: AcceptorService,
    is_connected: Arc<Toggle>,
}

impl Voter {
    fn new(name: &Name, id: AcceptorId, timing: Timing, clock: TokioClock) -> Self {
        let tokens = match id {
            AcceptorId(1) => EphemeralTokenStore::new(name.clone()),
            _ => EphemeralTokenStore::unlogged(),
        };
        Self {
            acceptor: AcceptorService::embedded(name.clone(), id, timing, tokens, clock),
            is_connected: Arc::new(Toggle::new(true)),
        }
    }

    async fn send(self, mut to: Self, request: LeaseRequest) -> Result<LeaseResponse, BoxError> {
        self.check_link(&to)?;
        let response = to.acceptor.call(request).await?;
        // A request can wait for a release, so the link may have been cut since.
        self.check_link(&to)?;
        Ok(response)
    }

    fn check_link(&self, to: &Self) -> Result<(), BoxError> {
        let is_itself = self.acceptor.id() == to.acceptor.id();
        if is_itself || (self.is_connected.is_on() && to.is_connected.is_on()) {
            Ok(())
        } else if self.is_connected.is_on() {
            Err("another node is disconnected".into())
        } else {
            Err("this node is disconnected".into())
        }
    }
}

/// The service by which one node calls another. `service_fn` would need tower's feature `util`.
#[derive(Clone, Debug)]
struct VoterLink {
    from: Voter,
    to: Voter,
}

impl Service<LeaseRequest> for VoterLink {
    type Response = LeaseResponse;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<LeaseResponse, BoxError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: LeaseRequest) -> Self::Future {
        Box::pin(self.from.clone().send(self.to.clone(), request))
    }
}
