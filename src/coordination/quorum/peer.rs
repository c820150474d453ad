//! An election among nodes that know each other's addresses. Each node has its own acceptor.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::timeout;
use tower::{BoxError, Service};

use crate::coordination::timing::divide;
use crate::coordination::{AcceptorId, Clock, NodeId, Timing, TokenStore};
use crate::error::ConfigError;
use crate::telemetry::without_secrets;
use crate::value::Name;

use super::{AcceptorService, Ask, LeaseRequest, LeaseResponse, QuorumConfig, QuorumLease};

/// The sorted addresses of all nodes, and the index of this node.
#[derive(Debug)]
pub(in crate::coordination) struct Nodes {
    addresses: Vec<String>,
    me: usize,
}

impl Nodes {
    /// The order of `nodes` does not matter.
    pub(in crate::coordination) fn new(
        nodes: impl IntoIterator<Item = impl Into<String>>,
        me: &str,
    ) -> Result<Self, ConfigError> {
        // One more than the maximum is enough to fail the check in `Members::new`.
        let mut addresses: Vec<String> = nodes.into_iter().map(Into::into).take(65).collect();
        // The position of a node is its id, so it must be the same on every node.
        addresses.sort_unstable();
        let mut pairs = addresses.iter().zip(addresses.iter().skip(1));
        if let Some((node, _)) = pairs.find(|(one, next)| one == next) {
            return Err(ConfigError::new("nodes", node, "listed only once"));
        }
        let index = addresses.iter().position(|node| node == me);
        let not_listed = || {
            let nodes: Vec<_> = addresses.iter().map(without_secrets).collect();
            ConfigError::new("me", format_args!("{me:?}"), "one of the nodes").given("nodes", nodes)
        };
        let me = index.ok_or_else(not_listed)?;
        Ok(Self { addresses, me })
    }

    /// Creates the lease store of this node, and the acceptor that serves the other nodes.
    pub(in crate::coordination) fn connect<F, R, E>(
        self,
        name: &Name,
        timing: Timing,
        tokens: impl TokenStore,
        clock: impl Clock + Clone,
        send: F,
    ) -> Result<(QuorumLease<Peer<F>>, AcceptorService), ConfigError>
    where
        F: Fn(String, LeaseRequest) -> R + Clone,
        R: Future<Output = Result<LeaseResponse, E>> + Send + 'static,
        E: Into<BoxError> + 'static,
    {
        let number = |index: usize| u32::try_from(index.saturating_add(1)).unwrap_or(u32::MAX);
        let id = AcceptorId(number(self.me));
        let acceptor = AcceptorService::new(name.clone(), id, timing, tokens, clock.clone());
        let to_peer = |(index, address): (usize, String)| {
            let peer = if index == self.me {
                Peer::This(acceptor.clone())
            } else {
                Peer::Other {
                    address: address.into(),
                    send: send.clone(),
                    limit: divide(timing.ttl(), 4),
                }
            };
            (AcceptorId(number(index)), peer)
        };
        let peers = self.addresses.into_iter().enumerate().map(to_peer);
        let config = QuorumConfig::new(timing).clock(clock);
        let lease = QuorumLease::new(name.clone(), NodeId(number(self.me)), peers, config)?;
        Ok((lease, acceptor))
    }
}

/// The service that reaches the acceptor of one node: directly on this node, or through `send`.
#[derive(Clone, Debug)]
pub(in crate::coordination) enum Peer<F> {
    This(AcceptorService),
    Other {
        address: Arc<str>,
        send: F,
        /// The timeout of a response that does not wait for a release. A request is not sent again
        /// while its call is running, so a lost call must end long before the lease does.
        limit: Duration,
    },
}

impl<F, R, E> Service<LeaseRequest> for Peer<F>
where
    F: Fn(String, LeaseRequest) -> R,
    R: Future<Output = Result<LeaseResponse, E>> + Send + 'static,
    E: Into<BoxError>,
{
    type Response = LeaseResponse;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<LeaseResponse, BoxError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: LeaseRequest) -> Self::Future {
        match self {
            Self::This(acceptor) => {
                let response = acceptor.call(request);
                Box::pin(async { Ok(response.await?) })
            }
            Self::Other {
                address,
                send,
                limit,
            } => {
                let limit = match request.ask {
                    Ask::Wait { within } => limit.saturating_add(within),
                    Ask::Message(_) => *limit,
                };
                let address = Arc::clone(address);
                let response = timeout(limit, send(address.to_string(), request));
                Box::pin(async move {
                    match response.await {
                        Ok(response) => response.map_err(Into::into),
                        Err(_) => {
                            Err(format!("no response from {address} within {limit:?}").into())
                        }
                    }
                })
            }
        }
    }
}

#[cfg(all(test, not(mainstay_loom)))]
mod tests;
