//! Writes of a lease store that reach the server after newer writes.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use mainstay::coordination::{AcquireError, FencingToken, LeaseStore};

use crate::comeback::until_ok;
use crate::{HeldRequests, Proxy};

/// The ttl for the leases of [`late_lease_writes`]. No lease ends by itself during a case.
pub const LATE_WRITES_TTL: Duration = Duration::from_secs(20);

/// A write that its node gives up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LeaseWrite {
    /// The node tries to begin a term.
    Acquire,
    /// The leader extends its term.
    Renew,
    /// The leader ends its term.
    Release,
}

/// The latest term at the time when the late write arrives.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum NewerTerm {
    /// The same node leads again.
    Own,
    /// The same node has led again, and has released the lock.
    OwnEnded,
    /// Another node leads.
    Other,
    /// Another node has led, and has released the lock.
    OtherEnded,
}

/// Delays each request of each write, until after each kind of newer term. Returns the cases in
/// which the late request ends that term, or takes the free lock.
///
/// `open` returns the lease with this name, on a new connection to this address.
pub async fn late_lease_writes<L: LeaseStore>(
    server: SocketAddr,
    open: impl AsyncFn(&str, SocketAddr) -> L,
) -> Vec<(LeaseWrite, NewerTerm)> {
    use LeaseWrite::{Acquire, Release, Renew};
    use NewerTerm::{Other, OtherEnded, Own, OwnEnded};

    let locks = Locks { server, open };
    assert!(locks.late_release_arrives().await, "nothing was delivered");
    let mut cases = Vec::new();
    for write in [Acquire, Renew, Release] {
        cases.extend([Own, OwnEnded, Other, OtherEnded].map(|newer| (write, newer)));
    }
    let harms = async |(write, newer)| locks.harms(write, newer).await.then_some((write, newer));
    let harmful = join_all(cases.into_iter().map(harms)).await;
    harmful.into_iter().flatten().collect()
}

struct Locks<O> {
    server: SocketAddr,
    open: O,
}

/// A node that has given up a write.
struct Delayed<L> {
    name: String,
    node: L,
    held: HeldRequests,
    proxy: Proxy,
}

impl<L: LeaseStore, O: AsyncFn(&str, SocketAddr) -> L> Locks<O> {
    /// Starts a write on a new lock, and holds its request after `passed` earlier ones. Returns
    /// `None` if the write has no further request.
    async fn delay(&self, write: LeaseWrite, passed: usize) -> Option<Delayed<L>> {
        let name = format!("late-{}", rand::random::<u64>());
        let proxy = Proxy::new(self.server).await;
        let mut node = (self.open)(&name, proxy.address()).await;
        // A first term opens the connection, and loads the server's scripts.
        acquire(&mut node).await;
        until_ok(async || node.renew().await).await;
        node.release().await;
        if write != LeaseWrite::Acquire {
            acquire(&mut node).await;
        }
        let held = match write {
            LeaseWrite::Acquire => proxy.hold(passed, node.acquire(None)).await,
            LeaseWrite::Renew => proxy.hold(passed, node.renew()).await,
            LeaseWrite::Release => proxy.hold(passed, node.release()).await,
        };
        held.map(|held| Delayed {
            name,
            node,
            held,
            proxy,
        })
    }

    /// Returns true if a held release frees the lock when it arrives, and no earlier. Otherwise the
    /// cases would pass without testing anything.
    async fn late_release_arrives(&self) -> bool {
        let mut passed = 0;
        while let Some(delayed) = self.delay(LeaseWrite::Release, passed).await {
            // The node may retry its release on a new connection. Only the held request may free
            // the lock.
            delayed.proxy.freeze();
            let was_taken = self.is_taken(&delayed.name).await;
            delayed.held.deliver().await;
            if was_taken && !self.is_taken(&delayed.name).await {
                return true;
            }
            passed += 1;
        }
        false
    }

    async fn harms(&self, write: LeaseWrite, newer: NewerTerm) -> bool {
        let mut passed = 0;
        while let Some(delayed) = self.delay(write, passed).await {
            if !self.keeps(delayed, newer).await {
                return true;
            }
            passed += 1;
        }
        assert!(passed > 0, "{write:?} sent no request");
        false
    }

    /// Returns true if the lock is in the same state after the late request has arrived.
    async fn keeps(&self, delayed: Delayed<L>, newer: NewerTerm) -> bool {
        let mut leader = delayed.node;
        let mut token = acquire(&mut leader).await;
        if let NewerTerm::Other | NewerTerm::OtherEnded = newer {
            leader.release().await;
            leader = (self.open)(&delayed.name, self.server).await;
            token = acquire(&mut leader).await;
        }
        let has_ended = matches!(newer, NewerTerm::OwnEnded | NewerTerm::OtherEnded);
        if has_ended {
            leader.release().await;
        }

        delayed.held.deliver().await;

        let is_taken = self.is_taken(&delayed.name).await;
        if has_ended {
            return !is_taken;
        }
        is_taken && leader.renew().await.is_ok_and(|grant| grant.token == token)
    }

    /// Tries to acquire the lock, until the server responds. Each call uses a new node, because a
    /// Kubernetes lease that has seen the holder skips one attempt after the release.
    async fn is_taken(&self, name: &str) -> bool {
        let mut rival = (self.open)(name, self.server).await;
        until_ok(async || match rival.acquire(None).await {
            Ok(_) => Ok(false),
            Err(AcquireError::Taken { .. }) => Ok(true),
            Err(error) => Err(error),
        })
        .await
    }
}

async fn acquire(node: &mut impl LeaseStore) -> FencingToken {
    until_ok(async || node.acquire(None).await).await.token
}
